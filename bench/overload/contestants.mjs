// Each contestant serves `work` in the servers' process, and connects to it from the process that makes the load. All options are the
// defaults, but for the callers' timeout and where a row names `concurrency`.
import { once } from 'node:events'
import { Agent, createServer, request } from 'node:http'
import { join } from 'node:path'
import { setTimeout as sleep } from 'node:timers/promises'
import grpc from '@grpc/grpc-js'
import { holdfast } from 'holdfast'
import { cache } from 'holdfast/data'
import { redis } from 'holdfast/drivers/redis'
import { sqlite } from 'holdfast/drivers/sqlite'
import {
  client,
  gateway,
  procedure,
  registration,
  serve,
  service,
  upstream,
} from 'holdfast/services'

export const timeoutMs = 1_000
/** Calls a second. */
export const capacity = 40
const workers = 4
const workMs = (workers * 1_000) / capacity

/** Like a connection pool: first in, first out, and without regard to deadlines. A late timer costs it no capacity. */
function pool() {
  const freeAtMs = Array(workers).fill(0)
  let calls = 0
  return () => {
    const worker = calls++ % workers
    freeAtMs[worker] = Math.max(freeAtMs[worker], performance.now()) + workMs
    return sleep(freeAtMs[worker] - performance.now())
  }
}

/** Blocks the event loop as a computation does, but leaves the processor to the other processes of the benchmark. */
function compute() {
  Atomics.wait(new Int32Array(new SharedArrayBuffer(4)), 0, 0, 1_000 / capacity)
}

const shop = service('shop', { procedures: { work: procedure() } })
const listen = '127.0.0.1:0'
let nodes = 0

function newNode(folder, options) {
  const name = `node-${process.pid}-${nodes++}`
  const otherwise = sqlite(join(folder, `${name}.db`))
  return holdfast({ namespace: 'bench', otherwise, observe: [], ...options })
}

async function httpServer(work) {
  const server = createServer((_, response) => work().then(() => response.end('done')))
  await once(server.listen({ port: 0, host: '127.0.0.1', backlog: 4_096 }), 'listening')
  return { server, address: `127.0.0.1:${server.address().port}` }
}

/** It sends no deadline, and disconnects at its timeout. */
function httpClient(address, path = '/', method = 'GET') {
  const agent = new Agent({ keepAlive: true })
  const headers = { 'content-type': 'application/json' }
  return () =>
    new Promise((resolve, reject) => {
      const options = { agent, method, headers, signal: AbortSignal.timeout(timeoutMs) }
      const answered = (response) =>
        response.resume().on('end', response.statusCode === 200 ? resolve : reject)
      request(`http://${address}${path}`, options, answered).on('error', reject).end()
    })
}

async function startGateway(node, route) {
  const front = gateway(node, 'front', { listen, routes: [route] })
  await node.start()
  return front.address
}

const rpc = (createWork, options) => ({
  async serve(folder) {
    const { server, address } = await httpServer()
    await once(server.close(), 'close')
    const node = newNode(folder, { listen: address })
    serve(node, shop, { work: createWork() }, options)
    await node.start()
    return address
  },
  connect: (address, folder) =>
    client(newNode(folder), shop, { endpoints: [address], timeoutMs }).work,
})

const grpcJs = (createWork) => ({
  serve() {
    const server = new grpc.Server()
    const work = createWork()
    async function handle(call, done) {
      if (!call.cancelled) await work()
      done(null, 'done')
    }
    server.register('/Shop/Work', handle, Buffer.from, String, 'unary')
    return new Promise((resolve, reject) =>
      server.bindAsync(listen, grpc.ServerCredentials.createInsecure(), (error, port) =>
        error ? reject(error) : resolve(`127.0.0.1:${port}`),
      ),
    )
  },
  connect(address) {
    const options = { 'grpc.enable_http_proxy': 0 }
    const channel = new grpc.Client(address, grpc.credentials.createInsecure(), options)
    return () =>
      new Promise((resolve, reject) => {
        const limit = { deadline: Date.now() + timeoutMs }
        const done = (error) => (error ? reject(error) : resolve())
        channel.makeUnaryRequest('/Shop/Work', Buffer.from, String, 'work', limit, done)
      })
  },
})

const plainHttp = async () => (await httpServer(pool())).address

/** With `runsApart`, each load has its own processes, because its handlers block or its connections are costly. */
export const contestants = {
  'RPC, `concurrency: 4`': rpc(pool, { concurrency: workers }),
  'RPC, a pool': rpc(pool),
  'grpc-js, a pool': grpcJs(pool),
  'RPC, handlers that compute': { ...rpc(() => compute), runsApart: true },
  'grpc-js, handlers that compute': { ...grpcJs(() => compute), runsApart: true },
  'HTTP, direct': { runsApart: true, serve: plainHttp, connect: (address) => httpClient(address) },
  'HTTP, through the gateway': {
    runsApart: true,
    async serve(folder) {
      const node = newNode(folder)
      registration(node, 'web', { address: await plainHttp() })
      return startGateway(node, { path: '/*', to: 'web' })
    },
    connect: (address) => httpClient(address),
  },
  'HTTP, through `upstream`': {
    serve: plainHttp,
    connect(address, folder) {
      const web = upstream(newNode(folder), 'web', { endpoints: [address], timeoutMs })
      return async () => (await web.fetch('/')).text()
    },
  },
  'RPC, through the gateway': {
    runsApart: true,
    serve(folder) {
      const node = newNode(folder)
      serve(node, shop, { work: pool() })
      return startGateway(node, { service: shop, procedures: ['work'] })
    },
    connect: (address) => httpClient(address, '/shop/v1/work', 'POST'),
  },
  'loads of a cache, `concurrency: 4`': {
    serve() {},
    connect(_, folder, redisUrl) {
      const work = pool()
      const load = () => work().then(() => 1)
      const options = { freshMs: 60_000, timeoutMs, concurrency: workers, load }
      const node = newNode(folder, { otherwise: redis(redisUrl) })
      const prices = cache(node, `prices-${nodes}`, options)
      let key = 0
      return () => prices.get(key++)
    },
  },
}
