/** The gateway with servers in other processes, with quiet streams, and with grpcurl. */
import { execFile, spawn } from 'node:child_process'
import { once } from 'node:events'
import { join } from 'node:path'
import { createInterface } from 'node:readline'
import { setTimeout as sleep } from 'node:timers/promises'
import { promisify } from 'node:util'
import { expect, it, onTestFinished } from 'vitest'
import { z } from 'zod'
import { procedure, serve, service } from '../../../../src/api/services.ts'
import { front, sendRequest, until } from './fixture.ts'
import { grpcClient, grpcServer, notServing, serving } from './grpc-fixture.ts'

it.each(['http/1.1', 'http/2'] as const)(
  'a rolling restart over %s fails no call, and no call arrives twice',
  async (protocol) => {
    const { url, folder, events, failures } = await front([], {
      to: 'pay',
      protocol,
      timeoutMs: 4_000,
    })
    const { call } = grpcClient(url)
    const arrived: string[] = []
    const failed: unknown[] = []
    async function start() {
      const words = [
        join(import.meta.dirname, 'registered-server.mjs'),
        protocol,
        join(folder, 'gateway.db'),
      ]
      const child = spawn(process.execPath, words, { stdio: ['ignore', 'pipe', 'inherit'] })
      onTestFinished(() => void child.kill('SIGKILL'))
      await once(
        createInterface(child.stdout).on('line', (id) => arrived.push(id)),
        'line',
      )
      return child
    }
    let sent = 0
    let isDone = false
    onTestFinished(() => {
      isDone = true
    })
    const load = Array.from({ length: 8 }, async () => {
      while (!isDone) {
        const id = String(sent++)
        const answer =
          protocol === 'http/2' ? await call('/t.T/Pay', id) : (await sendRequest(url, id)).body
        if (answer !== 'ok') await sleep(50, failed.push(answer))
      }
    })
    const servers = [await start(), await start()]
    failed.length = 0
    const reported = failures.length
    for (let round = 0; round < 2; round++) {
      servers.push(await start())
      for (const old of servers.splice(0, 1)) {
        old.kill('SIGTERM')
        await once(old, 'exit')
      }
    }
    expect(failed, JSON.stringify(failures.slice(reported))).toEqual([])
    servers.push(await start(), await start())
    for (const signal of ['SIGKILL', 'SIGSTOP'] as const) {
      const seen = events.length
      servers.shift()?.kill(signal)
      await until(() => events.includes('endpointEjected', seen))
    }
    isDone = true
    await Promise.all(load)
    expect(new Set(arrived).size).toBe(arrived.length)
  },
  300_000,
)

const Order = z.object({
  user_name: z.string(),
  tip: z.int().optional(),
  sizes: z.array(z.number()),
  extra: z.unknown(),
})
const shop = service('shop', { procedures: { place: procedure({ input: Order, output: Order }) } })
const exposed = {
  service: shop,
  procedures: ['place'],
  doors: ['grpc'],
  headers: ['x-user'],
} as const

it('a quiet stream outlasts idleMs only with keepalive pings, and a health watch always', async () => {
  const routes = [exposed, { path: '/t.T/*', to: 'web', protocol: 'http/2' }] as const
  const { url, gateway } = await front([await grpcServer({})], {}, { routes, idleMs: 3_000 })
  const pinging = grpcClient(url, { 'grpc.keepalive_time_ms': 200 }).stream('/t.T/Echo')
  const silent = grpcClient(url).stream('/t.T/Echo')
  const watched = grpcClient(url).stream('/grpc.health.v1.Health/Watch').end('').toArray()
  const echoed = pinging.toArray()
  for (const stream of [pinging, silent]) stream.write('first')
  await expect(silent.toArray()).rejects.toThrow()
  // The gateway pings a watcher after 30 seconds.
  await sleep(30_000)
  pinging.end('last')
  expect(await echoed).toEqual(['first', 'last'])
  await gateway.stop()
  expect(await watched).toEqual([serving, notServing])
})

it('grpcurl lists, describes and calls without a .proto file', async ({ skip }) => {
  const run = async (...words: string[]) =>
    (await promisify(execFile)('grpcurl', ['-plaintext', ...words])).stdout
  await run('-version').catch(() => skip('grpcurl is not installed'))
  const { gateway } = await front([], {}, (node) => {
    serve(node, shop, {
      place: (order, { headers }) => ({ ...order, user_name: headers['x-user'] ?? '' }),
    })
    return { routes: [exposed] }
  })
  const host = gateway.address ?? ''
  expect(await run(host, 'list')).toMatch(/grpc.health.v1.Health\n.*shop.v1.Shop\n/s)
  expect(await run(host, 'describe')).toContain('rpc Place')
  expect(await run(host, 'describe', 'shop.v1.PlaceRequest')).toContain('optional int64 tip')
  expect(
    await run('-d', '{"service":"shop.v1.Shop"}', host, 'grpc.health.v1.Health/Check'),
  ).toContain('"SERVING"')
  const order = { tip: '0', sizes: [1, 2], extra: { a: [true] } }
  const placed = await run(
    '-H',
    'x-user: ada',
    '-d',
    JSON.stringify(order),
    host,
    'shop.v1.Shop/Place',
  )
  expect(JSON.parse(placed)).toEqual({ ...order, user_name: 'ada' })
  await expect(run(host, 'describe', 'shop.v1.Other')).rejects.toThrow(/not found/i)
})
