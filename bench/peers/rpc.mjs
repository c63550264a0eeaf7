// Unary echo of about 200 bytes: this process calls, one other process answers.
// Instance: call({ id, text }) => Promise<{ id, text }>. `serve(port)` runs in the server process.
// `stream(message)` gives that message without end. The slow HTTP contestants run with --all or --only.
// In a profile Holdfast is bound by the caller: socket writes take a fifth, JSON and UTF-8 a sixth.
import http from 'node:http'
import http2 from 'node:http2'
import net from 'node:net'
import { join } from 'node:path'
import { fileURLToPath } from 'node:url'
import { create, createFileRegistry } from '@bufbuild/protobuf'
import { FileDescriptorSetSchema } from '@bufbuild/protobuf/wkt'
import { createClient } from '@connectrpc/connect'
import {
  connectNodeAdapter,
  createConnectTransport,
  createGrpcTransport,
} from '@connectrpc/connect-node'
import grpc from '@grpc/grpc-js'
import { fromJSON } from '@grpc/proto-loader'
import { holdfast as open } from 'holdfast'
import { sqlite } from 'holdfast/drivers/sqlite'
import { client, msgpack, procedure, serve, service, streamOf } from 'holdfast/services'
import { ServiceBroker } from 'moleculer'
import { Packr } from 'msgpackr'
import { Pool } from 'undici'
import { bench, check, freePort, load, now, root, start, version } from './lib.mjs'

const host = '127.0.0.1'
const collect = (stream) =>
  new Promise((resolve, reject) => {
    const chunks = []
    stream.on('data', (chunk) => chunks.push(chunk))
    stream.on('end', () => resolve(JSON.parse(Buffer.concat(chunks))))
    stream.on('error', reject)
  })

// ---- raw TCP: 4-byte length, msgpack body; replies come back in order, so a FIFO matches them

const framed = (socket, onMessage) => {
  const packr = new Packr()
  let rest = Buffer.alloc(0)
  let out = []
  socket.setNoDelay(true)
  socket.on('data', (data) => {
    rest = rest.length ? Buffer.concat([rest, data]) : data
    let at = 0
    for (; rest.length - at >= 4 && rest.length - at - 4 >= rest.readUInt32BE(at);) {
      const size = rest.readUInt32BE(at)
      onMessage(packr.unpack(rest.subarray(at + 4, at + 4 + size)))
      at += 4 + size
    }
    rest = rest.subarray(at)
  })
  const flush = () => (socket.write(Buffer.concat(out)), (out = []))
  return (message) => {
    const body = packr.pack(message)
    const head = Buffer.allocUnsafe(4)
    head.writeUInt32BE(body.length)
    if (out.push(head, body) === 2) process.nextTick(flush)
  }
}

const rawTcp = {
  serve: (port) =>
    net
      .createServer((socket) => {
        const send = framed(socket, (message) => send(message))
      })
      .listen(port, host),
  connect: async (port) => {
    const waiting = []
    const socket = net.connect(port, host)
    const send = framed(socket, (message) => waiting.shift()(message))
    const call = (message) => new Promise((resolve) => (waiting.push(resolve), send(message)))
    return { call, close: () => socket.destroy() }
  },
}

const rawHttp2 = {
  serve: (port) =>
    http2
      .createServer(async (request, response) => {
        const message = await collect(request)
        response.setHeader('content-type', 'application/json')
        response.end(JSON.stringify(message))
      })
      .listen(port, host),
  connect: async (port) => {
    const session = http2.connect(`http://${host}:${port}`)
    const headers = { ':method': 'POST', ':path': '/echo', 'content-type': 'application/json' }
    const call = async (message) => {
      const stream = session.request(headers)
      stream.end(JSON.stringify(message))
      return collect(stream)
    }
    return { call, close: () => session.destroy() }
  },
}

const rawHttp = {
  serve: (port) =>
    http
      .createServer(async (request, response) => {
        const message = await collect(request)
        response.setHeader('content-type', 'application/json')
        response.end(JSON.stringify(message))
      })
      .listen(port, host),
  connect: async (port) => {
    const pool = new Pool(`http://${host}:${port}`, { connections: 64, pipelining: 1 })
    const headers = { 'content-type': 'application/json' }
    const call = async (message) => {
      const { body } = await pool.request({
        method: 'POST',
        path: '/echo',
        headers,
        body: JSON.stringify(message),
      })
      return body.json()
    }
    return { call, close: () => pool.destroy() }
  },
}

// ---- gRPC

const echoProto = {
  nested: {
    bench: {
      nested: {
        Message: { fields: { id: { type: 'int32', id: 1 }, text: { type: 'string', id: 2 } } },
        Echo: {
          methods: {
            echo: { requestType: 'Message', responseType: 'Message' },
            repeat: { requestType: 'Message', responseType: 'Message', responseStream: true },
          },
        },
      },
    },
  },
}
const EchoGrpc = grpc.loadPackageDefinition(fromJSON(echoProto)).bench.Echo

const grpcJs = {
  serve: (port) => {
    const server = new grpc.Server()
    server.addService(EchoGrpc.service, {
      echo: ({ request }, done) => done(null, request),
      repeat(call) {
        const fill = () => {
          while (!call.cancelled && call.write(call.request));
        }
        call.on('drain', fill)
        fill()
      },
    })
    server.bindAsync(
      `${host}:${port}`,
      grpc.ServerCredentials.createInsecure(),
      (e) => e && process.exit(1),
    )
  },
  connect: async (port) => {
    const client = new EchoGrpc(`${host}:${port}`, grpc.credentials.createInsecure())
    const call = (message) =>
      new Promise((resolve, reject) =>
        client.echo(message, (e, reply) => (e ? reject(e) : resolve(reply))),
      )
    async function* stream(message) {
      const items = client.repeat(message).on('error', () => {})
      try {
        yield* items
      } finally {
        items.cancel()
      }
    }
    return { call, stream, close: () => client.close() }
  },
}

// ---- Connect: the same .proto, described by hand so that no code generator is needed

const field = (name, number, type) => ({ name, number, type, label: 1, jsonName: name })
const file = {
  name: 'bench.proto',
  package: 'bench',
  syntax: 'proto3',
  messageType: [{ name: 'Message', field: [field('id', 1, 5), field('text', 2, 9)] }],
  service: [
    {
      name: 'Echo',
      method: [{ name: 'Echo', inputType: '.bench.Message', outputType: '.bench.Message' }],
    },
  ],
}
const EchoConnect = createFileRegistry(
  create(FileDescriptorSetSchema, { file: [file] }),
).getService('bench.Echo')

const connectServe = (port) => {
  const routes = (router) => router.service(EchoConnect, { echo: ({ id, text }) => ({ id, text }) })
  http2.createServer(connectNodeAdapter({ routes })).listen(port, host)
}
const connectWith = (transportOf, options) => ({
  serve: connectServe,
  connect: async (port) => {
    const client = createClient(
      EchoConnect,
      transportOf({ baseUrl: `http://${host}:${port}`, ...options }),
    )
    return { call: (message) => client.echo(message) }
  },
})

// ---- Moleculer over its TCP transporter, addresses given, no UDP discovery

const broker = (nodeID, port, urls) =>
  new ServiceBroker({
    nodeID,
    logger: false,
    transporter: { type: 'TCP', options: { port, udpDiscovery: false, urls } },
    registry: { preferLocal: false },
  })

const moleculer = {
  serve: async (port) => {
    const clientPort = port + 1
    const server = broker('server', port, [
      `${host}:${port}/server`,
      `${host}:${clientPort}/client`,
    ])
    server.createService({ name: 'echo', actions: { echo: ({ params }) => params } })
    await server.start()
  },
  connect: async (port) => {
    const client = broker('client', port + 1, [
      `${host}:${port}/server`,
      `${host}:${port + 1}/client`,
    ])
    await client.start()
    await client.waitForServices('echo', 20_000)
    return { call: (message) => client.call('echo.echo', message), close: () => client.stop() }
  },
}

const procedures = { echo: procedure(), repeat: procedure({ output: streamOf() }) }
/** Where the two processes find each other: a server starts in the caller's `root`. */
const registry = (folder, port) => ({ otherwise: sqlite(join(folder, `rpc-${port}.db`)) })
const holdfast = (echoService) => ({
  serve: async (port) => {
    const node = open({
      namespace: 'bench',
      listen: `${host}:${port}`,
      ...registry(process.cwd(), port),
    })
    serve(node, echoService, {
      echo: (message) => message,
      async *repeat(message) {
        for (;;) yield message
      },
    })
    await node.start()
  },
  connect: async (port) => {
    const node = open({ namespace: 'bench', ...registry(root, port) })
    const echoes = client(node, echoService, { timeoutMs: 5_000 })
    return {
      call: (message) => echoes.echo(message),
      stream: echoes.repeat,
      close: () => node.stop(),
    }
  },
})

const kinds = {
  holdfast: {
    version: version('holdfast'),
    streams: true,
    kind: holdfast(service('echo', { procedures })),
  },
  'holdfast + msgpackr': {
    version: version('holdfast'),
    streams: true,
    kind: holdfast(
      service('echo', { procedures, codec: msgpack(new Packr({ useRecords: false })) }),
    ),
  },
  'raw TCP + msgpackr': { version: version('msgpackr'), floor: true, kind: rawTcp },
  'raw node:http2 + JSON': { version: process.version, floor: true, extra: true, kind: rawHttp2 },
  'raw node:http + undici + JSON': {
    version: version('undici'),
    floor: true,
    extra: true,
    kind: rawHttp,
  },
  'grpc-js': { version: version('@grpc/grpc-js'), streams: true, kind: grpcJs },
  'connect-node (Connect, h2, binary)': {
    version: version('@connectrpc/connect-node'),
    extra: true,
    kind: connectWith(createConnectTransport, { httpVersion: '2', useBinaryFormat: true }),
  },
  'connect-node (gRPC)': {
    version: version('@connectrpc/connect-node'),
    extra: true,
    kind: connectWith(createGrpcTransport),
  },
  moleculer: { version: version('moleculer'), kind: moleculer },
}

if (process.argv[2] === 'serve') await kinds[process.argv[3]].kind.serve(Number(process.argv[4]))
else {
  const text = 'x'.repeat(190)
  const echo = (width) => (c, ms) =>
    load(ms, width, async (lane, i) => {
      const reply = await c.call({ id: i, text })
      check(reply.id === i && reply.text.length === 190, 'the reply answers the question')
    })
  const servers = []
  const streamed = async (c, ms) => {
    const from = now()
    let items = 0
    for await (const item of await c.stream({ id: 1, text })) {
      check(item.text.length === 190, 'an item is whole')
      if (++items % 100 === 0 && now() - from >= ms) break
    }
    return { value: (items / (now() - from)) * 1000 }
  }
  const all = process.argv.some((argument) => /^--(all|only)/.test(argument))
  const chosen = Object.entries(kinds).filter(([, { extra }]) => all || !extra)
  const contestants = chosen.map(([name, { kind, ...rest }]) => ({
    name,
    ...rest,
    skip: rest.streams ? [] : ['stream'],
    open: async () => {
      const port = await freePort()
      servers.push(
        await start(process.execPath, [fileURLToPath(import.meta.url), 'serve', name, port], port),
      )
      return kind.connect(port)
    },
  }))
  const rate = { unit: 'calls/s', better: 'higher' }
  await bench({
    subject: 'rpc',
    seconds: 0.6,
    rounds: 5,
    contestants,
    measures: [
      { metric: 'echo-1', ...rate, run: echo(1) },
      { metric: 'echo-64', ...rate, warmMs: 1_000, run: echo(64) },
      { metric: 'stream', ...rate, unit: 'items/s', rounds: 3, run: streamed },
    ],
  })
  await Promise.all(servers.map((s) => s.stop()))
  process.exit(0)
}
