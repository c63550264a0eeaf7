/**
 * What idle consumers of queues cost: one message wakes one of them, and in silence they hardly ask.
 */

import { Redis } from 'ioredis'
import { Pool } from 'pg'
import { describe, expect, test } from 'vitest'
import { nodeRuntime } from '../../../src/api/runtime/nodejs.ts'
import { engineSuiteWith, postgresServer, redisServer } from '../../../src/api/testing/engines.ts'
import type { QueueStore } from '../../../src/core/ports/queue-store.ts'
import { schemaStatements } from '../../../src/core/runtime/migrations/sql-statements.ts'
import { sleep } from '../../../src/core/runtime/sleep.ts'
import {
  createPostgresConnection,
  type PostgresConnection,
} from '../../../src/drivers/postgres/client.ts'
import { postgresQueues } from '../../../src/drivers/postgres/queues.ts'
import { postgresStoreSchema } from '../../../src/drivers/postgres/server/schema.ts'
import { createRedisConnection } from '../../../src/drivers/redis/client.ts'
import { redisQueues } from '../../../src/drivers/redis/queues.ts'

const engineSuite = engineSuiteWith(describe)
const runtime = nodeRuntime()
const passMs = (durationMs: number) => sleep(runtime.timers, durationMs)
const consumers = 10
const messages = 20

/** @returns requests for each message, and in a second of silence. */
async function measure(store: QueueStore, requests: () => Promise<number>) {
  let handled = 0
  const pullConsumers = Array.from({ length: consumers }, () => {
    const messageSource = store.receive(
      'idle',
      { inFlightMax: 4, ttlMs: 60_000 },
      {
        delivered({ receipt }) {
          handled += 1
          void messageSource.settle(receipt, { outcome: 'done' })
        },
        lost() {},
      },
    )
    return messageSource
  })
  await passMs(1_000)
  const before = await requests()
  for (let index = 0; index < messages; index++) {
    await store.publish('idle', { id: String(index), body: '' })
    await passMs(25)
  }
  await expect.poll(() => handled).toBe(messages)
  const after = await requests()
  await passMs(2_000)
  const silence = (await requests()) - after
  await Promise.all(pullConsumers.map((messageSource) => messageSource.stop()))
  return { eachMessage: (after - before) / messages, eachSecond: silence / 2 }
}

engineSuite('redis', 'idle consumers of queues in Redis', () => {
  test('QU-8: one message wakes one of ten', async () => {
    await using server = await redisServer()
    const admin = new Redis(server.url)
    const store = redisQueues(
      createRedisConnection(new Redis(server.url, { lazyConnect: true }), runtime),
      {
        runtime,
        namespace: 'test',
      },
    )
    const requests = async () => {
      const output = await admin.info('commandstats')
      const calls = output.matchAll(/cmdstat_(?:evalsha|eval|blpop):calls=(\d+)/g)
      return [...calls].reduce((sum, [, count]) => sum + Number(count), 0)
    }
    const { eachMessage, eachSecond } = await measure(store, requests)
    expect(eachMessage).toBeLessThan(6)
    expect(eachSecond).toBeLessThan(consumers)
    await store.close()
    admin.disconnect()
  })
})

engineSuite('postgres', 'idle consumers of queues in Postgres', () => {
  test('QU-8: one message wakes one of ten', async () => {
    await using server = await postgresServer()
    const pool = new Pool({ connectionString: server.url })
    const connection = createPostgresConnection(pool, { timers: runtime.timers })
    await connection.migrate(schemaStatements(postgresStoreSchema, 'postgres').join(';'))
    let count = 0
    const counted: PostgresConnection = {
      ...connection,
      query(text, values) {
        count += 1
        return connection.query(text, values)
      },
    }
    const store = postgresQueues(counted, { runtime, namespace: 'test' })
    const { eachMessage, eachSecond } = await measure(store, async () => count)
    expect(eachMessage).toBeLessThan(6)
    expect(eachSecond).toBeLessThan(consumers)
    await store.close()
    connection.close()
    await pool.end()
  })
})
