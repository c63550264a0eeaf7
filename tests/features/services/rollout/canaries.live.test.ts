/** Rollouts of HTTP and gRPC servers that start slowly or stall. */
import { once } from 'node:events'
import { promisify } from 'node:util'
import * as grpc from '@grpc/grpc-js'
import { expect, it, onTestFinished } from 'vitest'
import { sqlite } from '../../../../src/api/drivers/sqlite.ts'
import { gateway, type Route, registration, rollout } from '../../../../src/api/services.ts'
import { holdfast } from '../../../../src/node/index.ts'
import { backend, front, sendRequest, until } from '../gateway/fixture.ts'

/** Begins a blue-green release from the first address to the second, behind a gateway. */
async function releasing(addresses: readonly string[], route: Partial<Route>) {
  const { folder } = await front([])
  const steps: unknown[] = []
  const event = (name: string, fields?: object) =>
    void (name === 'rolloutAdvanced' && steps.push(Object(fields).percent))
  function nodeOf(process: string, release?: string) {
    const otherwise = sqlite(`${folder}/rollout.db`)
    const node = holdfast({ namespace: 'shop', otherwise, process, release, observe: [{ event }] })
    onTestFinished(() => node.stop({ drainMs: 0 }))
    return node
  }
  const [present, next, node] = [nodeOf('a', 'a'), nodeOf('b', 'b'), nodeOf('caller')]
  registration(present, 'web', { address: addresses[0], ttlMs: 600_000 })
  registration(next, 'web', { address: addresses[1], ttlMs: 600_000 })
  const canary = rollout(node, 'web', {
    service: 'web',
    percents: [100],
    everyMs: 100,
    callsMin: 40,
    healthy: ({ errorShare }) => errorShare < 0.2,
  })
  const proxy = gateway(node, 'front', {
    listen: '127.0.0.1:0',
    routes: [{ path: '/*', to: 'web', ...route }],
  })
  for (const one of [present, node]) await one.start()
  await canary.begin({ release: 'b' }, { id: 'b' })
  await until(() => steps.length > 0)
  await next.start()
  async function endAfter(call: () => Promise<unknown>): Promise<string | undefined> {
    await until(() => call().then(async () => (await canary.find('b'))?.end))
    return (await canary.find('b'))?.end?.status
  }
  return { address: String(proxy.address), steps, endAfter }
}

it.each([
  ['then works', 200, 'committed'],
  ['then fails its checks and its calls', 503, 'rolled-back'],
])('a canary gets no users until it passes a check, and %s', async (_, status, end) => {
  let isReady = false
  let checks = 0
  let calls = 0
  const starting = await backend(({ url }, response) => {
    if (url === '/ready') checks += 1
    else calls += 1
    response.writeHead(isReady ? (calls === 0 ? 200 : status) : 503).end()
  })
  const { address, steps, endAfter } = await releasing(
    [await backend((_, response) => response.end()), starting],
    { health: { path: '/ready', everyMs: 50 } },
  )
  const call = () => sendRequest(`http://${address}/`)
  await until(() => call().then(() => steps.includes(100)))
  checks = 0
  await until(() => call().then(() => checks >= 30))
  expect(calls).toBe(0)
  isReady = true
  expect(await endAfter(call)).toBe(end)
})

it('without health checks, a canary that responds with 503 while it starts is committed', async () => {
  let calls = 0
  const starting = await backend((_, response) => response.writeHead(++calls > 2 ? 200 : 503).end())
  const present = await backend((_, response) => response.end())
  const { address, endAfter } = await releasing([present, starting], {})
  const call = () => sendRequest(`http://${address}/`)
  await until(() => call().then(() => calls > 0))
  // A burst must not reach it either.
  await Promise.all(Array.from({ length: 20 }, call))
  expect(calls).toBeLessThan(20)
  expect(await endAfter(call)).toBe('committed')
})

/** Each stream gets one message, and then ends or stays open. */
async function streamServer(ends: boolean): Promise<string> {
  const server = new grpc.Server()
  const watch: grpc.handleServerStreamingCall<string, string> = (call) => {
    call.write('first')
    if (ends) call.end()
  }
  server.register('/t.T/Watch', watch, Buffer.from, String, 'serverStream')
  onTestFinished(() => server.forceShutdown())
  const insecure = grpc.ServerCredentials.createInsecure()
  return `127.0.0.1:${await promisify(server.bindAsync).call(server, '127.0.0.1:0', insecure)}`
}

it.each([
  ['stall on the canary until their deadline', true, 'deadline', 'rolled-back'],
  ['reach their deadline on both releases', false, 'deadline', 'committed'],
  ['are left by their callers on the canary', true, 'cancel', 'committed'],
])('gRPC streams that %s', async (_, presentEnds, leaves, end) => {
  const addresses = [await streamServer(presentEnds), await streamServer(false)]
  const { address, endAfter } = await releasing(addresses, { protocol: 'http/2' })
  const client = new grpc.Client(address, grpc.credentials.createInsecure(), {
    'grpc.enable_http_proxy': 0,
  })
  onTestFinished(() => client.close())
  function watch(): Promise<unknown> {
    const options = leaves === 'deadline' ? { deadline: Date.now() + 3_000 } : {}
    const call = client.makeServerStreamRequest('/t.T/Watch', Buffer.from, String, 'x', options)
    call.on('data', () => leaves === 'cancel' && setImmediate(() => call.cancel()))
    return once(call, 'status').catch(() => {})
  }
  expect(await endAfter(() => Promise.all(Array.from({ length: 50 }, watch)))).toBe(end)
})
