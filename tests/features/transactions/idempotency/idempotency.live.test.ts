/**
 * What stands on records, over real engines: one request at several nodes, an attempt that went silent, and a
 * configuration and a counter that all change at once.
 */
import { Redis } from 'ioredis'
import pg from 'pg'
import { describe, expect, test } from 'vitest'
import { postgres } from '../../../../src/api/drivers/postgres.ts'
import { redis } from '../../../../src/api/drivers/redis.ts'
import {
  engineSuiteWith,
  postgresServer,
  redisServer,
} from '../../../../src/api/testing/engines.ts'
import type { HoldfastNode } from '../../../../src/core/ports/node.ts'
import { sleep } from '../../../../src/core/runtime/sleep.ts'
import { configuration } from '../../../../src/features/coordination/configuration/configuration.ts'
import { counter } from '../../../../src/features/coordination/ids/counter.ts'
import { snowflake } from '../../../../src/features/coordination/ids/snowflake.ts'
import { idempotency } from '../../../../src/features/transactions/idempotency/idempotency.ts'
import { type HoldfastOptions, holdfast } from '../../../../src/node/index.ts'

const engineSuite = engineSuiteWith(describe)
const ttlMs = 1_000

async function onThreeNodes(
  otherwise: HoldfastOptions['otherwise'],
  body: (nodes: readonly [HoldfastNode, HoldfastNode, HoldfastNode]) => Promise<void>,
): Promise<void> {
  const options = { namespace: 'shop', observe: [], ...(otherwise ? { otherwise } : {}) }
  const nodes = [holdfast(options), holdfast(options), holdfast(options)] as const
  try {
    await body(nodes)
  } finally {
    await Promise.all(nodes.map((node) => node.stop({ drainMs: 0 })))
  }
}

async function sharesRequests([one, two, three]: readonly [
  HoldfastNode,
  HoldfastNode,
  HoldfastNode,
]): Promise<void> {
  let worked = 0
  const work = async () => {
    worked += 1
    await sleep(one.runtime.timers, 200)
    return worked
  }
  const requests = [one, two, three].flatMap((node) =>
    Array.from({ length: 5 }, () =>
      idempotency(node, 'charge', { ttlMs }).run('r-1', {}, work, { waitMs: 10_000 }),
    ),
  )
  const results = await Promise.all(requests)
  expect(results.filter(({ status }) => status === 'executed')).toHaveLength(1)
  expect(results.map((response) => 'response' in response && response.response)).toEqual(
    results.map(() => 1),
  )
  // An attempt that was stopped in the middle sends no heartbeat, and another takes over.
  const silent = idempotency(two, 'charge', { ttlMs }).run('r-2', {}, async ({ save }) => {
    await save('half-way')
    await new Promise(() => {})
  })
  silent.catch(() => {})
  await sleep(one.runtime.timers, 300)
  await two.stop({ drainMs: 0 })
  const later = idempotency(one, 'charge', { ttlMs })
  const taken = await later.run('r-2', {}, async ({ saved }) => saved, { waitMs: 20_000 })
  expect(taken).toEqual({ status: 'executed', response: 'half-way' })
}

async function countsTogether(nodes: readonly HoldfastNode[]): Promise<void> {
  const increments = nodes.flatMap((node) =>
    Array.from({ length: 10 }, () =>
      configuration(node, 'count', { initial: 0 }).update((present) => present + 1),
    ),
  )
  expect((await Promise.all(increments)).toSorted((a, b) => a - b).at(-1)).toBe(30)
  const [one] = nodes
  if (one === undefined) return
  await counter(one, 'stock').add('soap', 10)
  const buyers = Array.from({ length: 64 }, (_, buyer) =>
    counter(nodes[buyer % nodes.length] ?? one, 'stock').tryAdd('soap', -1, {
      min: 0,
      id: `order-${buyer}`,
    }),
  )
  const left = await Promise.all(buyers)
  expect(left.filter((pieces) => pieces !== undefined)).toHaveLength(10)
  expect(await counter(one, 'stock').get('soap')).toBe(0n)
}

engineSuite('postgres', 'what stands on records, on Postgres', () => {
  test('IK-1, IK-3, SQ-3, SQ-6', async () => {
    const server = await postgresServer()
    const pool = new pg.Pool({ connectionString: server.url })
    await onThreeNodes(postgres(pool), async (nodes) => {
      await countsTogether(nodes)
      const ids = await Promise.all(nodes.map((node) => snowflake(node, 'order').next()))
      expect(new Set(ids).size).toBe(3)
      await sharesRequests(nodes)
    })
    await pool.end()
    await server.stop()
  })
})

engineSuite('redis', 'what stands on records, on Redis', () => {
  test('IK-1, IK-3, SQ-5, SQ-6', async () => {
    const server = await redisServer()
    const client = new Redis(server.url)
    await onThreeNodes(redis(client), async (nodes) => {
      await countsTogether(nodes)
      const refused = snowflake(nodes[0], 'order').next()
      await expect(refused).rejects.toMatchObject({ code: 'capability-missing' })
      await sharesRequests(nodes)
    })
    client.disconnect()
    await server.stop()
  })
})
