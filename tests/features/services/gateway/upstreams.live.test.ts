/** Endpoints that speak HTTPS, HTTP/2 and gRPC. */
import { once } from 'node:events'
import {
  constants,
  createSecureServer,
  createServer,
  type Http2Server,
  type ServerHttp2Stream,
} from 'node:http2'
import { createServer as createHttpsServer } from 'node:https'
import type { AddressInfo } from 'node:net'
import { text } from 'node:stream/consumers'
import { promisify } from 'node:util'
import * as grpc from '@grpc/grpc-js'
import { expect, it, onTestFinished } from 'vitest'
import { WebSocket, WebSocketServer } from 'ws'
import { certificateAuthority } from '../../../../src/api/testing/engines.ts'
import { backend, dead, echo, front, http2To, sendRequest, until } from './fixture.ts'

const authority = certificateAuthority()
const issued = authority.issue(['web.internal'])
const trust = { ca: issued.ca, servername: 'web.internal' }
const http2 = { protocol: 'http/2' } as const

async function http2Backend(server: Http2Server): Promise<string> {
  await once(server.listen(0, '127.0.0.1'), 'listening')
  onTestFinished(() => void server.close())
  return `127.0.0.1:${(server.address() as AddressInfo).port}`
}
const streaming = (take: (stream: ServerHttp2Stream) => void) =>
  http2Backend(createServer().on('stream', (stream) => take(stream.on('error', () => {}))))

it('DS-2: HTTPS verifies the endpoint, and sends nothing to one that fails', async () => {
  let requests = 0
  const address = await backend(createHttpsServer(issued, echo).on('request', () => requests++))
  const { url, gateway, failures } = await front([address], { tls: trust })
  expect(JSON.parse((await sendRequest(url, 'pay')).body).body).toBe('pay')
  for (const tls of [true, { ca: issued.ca }, { ...trust, servername: 'other.internal' }]) {
    await gateway.reload([{ path: '/*', to: 'web', tls }])
    expect(JSON.parse((await sendRequest(url, 'pay')).body)).toMatchObject({
      status: 503,
      outcome: 'not-applied',
    })
  }
  expect([requests, failures]).toMatchObject([
    1,
    Array(3).fill({ error: expect.stringMatching(/cert/) }),
  ])
})

it('DS-2: HTTP/2 over mutual TLS carries requests and health checks, and HTTP/1.1 its WebSockets', async () => {
  const paths = new Set<string | undefined>()
  const server = createSecureServer(
    { ...issued, requestCert: true, allowHTTP1: true },
    (request, response) => {
      paths.add(`${request.httpVersion} ${request.url}`)
      request.pipe(response)
    },
  )
  new WebSocketServer({ server: server as never }).on('connection', (socket) =>
    socket.send('hello'),
  )
  const route = { ...http2, tls: { ...authority.issue(['front']), ...trust } }
  const health = { path: '/health', everyMs: 20 }
  const { url, failures } = await front([await http2Backend(server)], route, { health })
  const body = 'x'.repeat(300_000)
  expect((await sendRequest(`${url}/a?b`, body)).body).toBe(body)
  expect(await text(http2To(url).request({ ':method': 'PUT', ':path': '/c' }).end('soap'))).toBe(
    'soap',
  )
  await until(() => paths.has('2.0 /health'))
  expect([...paths].sort()).toEqual(['2.0 /a?b', '2.0 /c', '2.0 /health'])
  expect(
    String(
      (
        await once(
          new WebSocket(url).on('error', () => {}),
          'message',
        )
      )[0],
    ),
  ).toBe('hello')
  expect(failures).toEqual([])
})

it('DS-2: requests share a connection up to its limit of streams', async () => {
  const held: ServerHttp2Stream[] = []
  const server = createServer({ settings: { maxConcurrentStreams: 2 } })
  const { url } = await front(
    [await http2Backend(server.on('stream', (one) => held.push(one)))],
    http2,
  )
  const responses = []
  for (const count of [1, 2, 3]) {
    responses.push(sendRequest(url))
    await until(() => held.length === count)
  }
  expect(new Set(held.map(({ session }) => session)).size).toBe(2)
  for (const stream of held) stream.end(stream.respond() ?? 'ok')
  expect(await Promise.all(responses)).toMatchObject(Array(3).fill({ body: 'ok' }))
})

it.each([
  ['http/1.1', 0],
  ['http/1.1', 200_000],
  ['http/2', 0],
  ['http/2', 4],
  ['http/2', 200_000],
] as const)(
  'DS-2: a 503 with Retry-After over %s, of %i bytes, is passed on if its retry reaches no endpoint',
  async (protocol, sizeBytes) => {
    const body = 'x'.repeat(sizeBytes)
    let requests = 0
    function busy(_, response) {
      requests += 1
      response.writeHead(503, { 'retry-after': '7' }).end(body)
    }
    const address = await (protocol === 'http/2' ? http2Backend(createServer(busy)) : backend(busy))
    const { url, failures } = await front([address, dead], {
      protocol,
      retry: { statuses: [503] },
      prefer: (endpoint) => endpoint.address === address,
    })
    expect(await sendRequest(url)).toMatchObject({
      status: 503,
      headers: { 'retry-after': '7' },
      body,
    })
    expect([requests, failures]).toMatchObject([1, [{ endpoint: address }, { endpoint: dead }]])
  },
)

it('DS-2: a POST is sent again only if the endpoint has not processed it', async () => {
  const codes = [constants.NGHTTP2_REFUSED_STREAM, undefined, constants.NGHTTP2_INTERNAL_ERROR]
  const address = await streaming((stream) => {
    const code = codes.shift()
    if (code !== undefined) return stream.close(code)
    stream.respond()
    stream.pipe(stream)
  })
  const { url, list } = await front([address], http2)
  expect((await sendRequest(url, 'pay')).body).toBe('pay')
  expect(JSON.parse((await sendRequest(url, 'pay')).body)).toMatchObject({
    status: 502,
    outcome: 'unknown',
  })
  list([await backend(echo), dead, 'no address'])
  expect(JSON.parse((await sendRequest(url, 'pay')).body)).toMatchObject({
    status: 503,
    outcome: 'not-applied',
  })
})

it('DS-2: half a body does not arrive as a whole one over HTTP/2, in either direction', async () => {
  const held: ServerHttp2Stream[] = []
  const { url } = await front([await streaming((stream) => held.push(stream))], http2)
  const next = () => until(() => held.shift()) as Promise<ServerHttp2Stream>
  const upload = http2To(url).request({ ':method': 'POST' })
  upload.on('error', () => {}).write('half')
  const received = await next()
  upload.destroy(new Error('gone'))
  await until(() => received.closed)
  expect(received.rstCode).toBe(constants.NGHTTP2_CANCEL)

  const breaks = [
    (one: ServerHttp2Stream) => one.destroy(new Error('gone')),
    (one: ServerHttp2Stream) => one.destroy(),
    (one: ServerHttp2Stream) => one.session?.destroy(),
  ]
  for (const breakOff of breaks) {
    const download = http2To(url).request()
    const stream = await next()
    stream.respond()
    stream.write('half')
    await once(download, 'readable')
    breakOff(stream)
    await expect(text(download)).rejects.toThrow()
  }
})

it('RP-10: gRPC passes with its streams, metadata and errors, and gets its own codes from the gateway', async () => {
  const same = (bytes: Buffer) => bytes
  const method = (name: string, isStream: boolean) => ({
    path: `/t.T/${name}`,
    requestStream: isStream,
    responseStream: isStream,
    requestSerialize: same,
    requestDeserialize: same,
    responseSerialize: same,
    responseDeserialize: same,
  })
  const definition = { one: method('one', false), many: method('many', true) }
  const server = new grpc.Server()
  server.addService(definition, {
    one: (
      { request, metadata }: grpc.ServerUnaryCall<Buffer, Buffer>,
      done: grpc.sendUnaryData<Buffer>,
    ) =>
      done(
        request.length > 0 ? null : { code: grpc.status.NOT_FOUND, details: 'größe', metadata },
        request,
      ),
    many: (call: grpc.ServerDuplexStream<Buffer, Buffer>) => call.pipe(call),
  })
  const port = await promisify(server.bindAsync).call(
    server,
    '127.0.0.1:0',
    grpc.ServerCredentials.createInsecure(),
  )
  onTestFinished(() => server.forceShutdown())
  const { gateway, list } = await front([`127.0.0.1:${port}`], http2)
  const Client = grpc.makeGenericClientConstructor(definition, 'T')
  const client = Object(
    new Client(gateway.address ?? '', grpc.credentials.createInsecure(), {
      'grpc.enable_http_proxy': 0,
    }),
  )
  onTestFinished(() => client.close())
  const metadata = new grpc.Metadata()
  metadata.set('tenant', 'a')
  const one = (sent: string) =>
    promisify(client.one)
      .call(client, Buffer.from(sent), metadata)
      .then(String, (error: unknown) => error)

  expect(await one('soap')).toBe('soap')
  const missing = await one('')
  expect([missing.code, missing.details, missing.metadata.get('tenant')]).toEqual([
    5,
    'größe',
    ['a'],
  ])
  const many = client.many()
  for (const word of ['ping', 'pong']) {
    many.write(Buffer.from(word))
    expect(String((await once(many, 'data'))[0])).toBe(word)
  }
  expect((await once(many.end(), 'status'))[0].code).toBe(grpc.status.OK)

  const broken = await streaming((stream) => stream.destroy(new Error('gone')))
  const seen = []
  for (const address of [broken, dead]) {
    list([address])
    const error = await one('soap')
    seen.push([grpc.status[error.code], ...error.metadata.get('holdfast-outcome')])
  }
  expect(seen).toEqual([
    ['UNKNOWN', 'unknown'],
    ['UNAVAILABLE', 'not-applied'],
  ])
})
