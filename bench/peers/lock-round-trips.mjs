// Round trips of lock operations on Redis and Postgres: the time that they take through a slow link, divided by its
// round-trip time. Requests that are sent together count once.
import { randomUUID } from 'node:crypto'
import { holdfast } from 'holdfast'
import { lock } from 'holdfast/coordination'
import { postgres } from 'holdfast/drivers/postgres'
import { redis } from 'holdfast/drivers/redis'
import { cutter } from 'holdfast/testing/engines'
import { bench, now, postgresServer, redisServer, sleep } from './lib.mjs'

const roundTripMs = 200

/** Two nodes, each with its own connections through the link. */
const contenders = (driver, startServer) => async () => {
  const server = await startServer()
  const link = await cutter(server.url ?? `redis://127.0.0.1:${server.port}`)
  const nodes = [1, 2].map(() =>
    holdfast({ namespace: 'bench', leases: driver(link.url), observe: [] }),
  )
  const [first, second] = nodes.map((node) => lock(node, 'bench', { ttlMs: 60_000 }))
  for (const locks of [first, second]) await locks.run('connect', () => {})
  link.delay(roundTripMs / 2)
  async function close() {
    await Promise.all(nodes.map((node) => node.stop()))
    await link.close()
    await server.stop()
  }
  return { first, second, close }
}

/** From the start of a release until a waiter on the other node has the key. */
async function handover({ first, second }) {
  const held = await first.acquire('passed')
  const waiting = second.run('passed', now)
  await sleep(6 * roundTripMs)
  const start = now()
  await held.release()
  return { value: ((await waiting) - start) / roundTripMs }
}

/** Acquires 50 free keys, and releases them. */
async function freeKeys({ first }) {
  const keys = Array.from({ length: 50 }, () => randomUUID())
  const start = now()
  await (await first.acquireAll(keys)).release()
  return { value: (now() - start) / roundTripMs }
}

const roundTrips = { unit: 'round trips', better: 'lower' }
await bench({
  subject: 'lock-round-trips',
  contestants: [
    { name: 'holdfast on Redis', open: contenders(redis, redisServer) },
    { name: 'holdfast on Postgres', open: contenders(postgres, postgresServer) },
  ],
  measures: [
    { metric: 'handover', ...roundTrips, run: handover },
    { metric: 'free-keys-50', ...roundTrips, run: freeKeys },
  ],
})
