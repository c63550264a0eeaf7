/**
 * Queues on real engines under real faults: consumers killed and stopped, connections cut in the middle of an
 * answer, the server killed and restarted. Nothing that was stored may be lost or stay in flight for ever.
 */

import { type ChildProcess, spawn } from 'node:child_process'
import { createInterface } from 'node:readline'
import { fileURLToPath } from 'node:url'
import { Redis } from 'ioredis'
import mysql from 'mysql2/promise'
import { Pool } from 'pg'
import { describe, expect, onTestFinished, test } from 'vitest'
import { nodeRuntime } from '../../../src/api/runtime/nodejs.ts'
import {
  cutter,
  type EngineServer,
  engineSuiteWith,
  mariadbServer,
  postgresServer,
  redisServer,
} from '../../../src/api/testing/engines.ts'
import { outcomeOf } from '../../../src/core/errors/errors.ts'
import type { Delivery, QueueStore } from '../../../src/core/ports/queue-store.ts'
import { schemaStatements } from '../../../src/core/runtime/migrations/sql-statements.ts'
import { sleep } from '../../../src/core/runtime/sleep.ts'
import { createMysqlConnection } from '../../../src/drivers/mysql-family/client.ts'
import { mysqlQueues } from '../../../src/drivers/mysql-family/queues.ts'
import { mysqlSchemas } from '../../../src/drivers/mysql-family/schema.ts'
import { createPostgresConnection } from '../../../src/drivers/postgres/client.ts'
import { postgresQueues } from '../../../src/drivers/postgres/queues.ts'
import { postgresStoreSchema } from '../../../src/drivers/postgres/server/schema.ts'
import { createRedisConnection } from '../../../src/drivers/redis/client.ts'
import { redisQueues } from '../../../src/drivers/redis/queues.ts'

const engineSuite = engineSuiteWith(describe, { controlled: true })
const runtime = nodeRuntime()
const passMs = (durationMs: number) => sleep(runtime.timers, durationMs)
const done = { outcome: 'done' } as const
const queue = 'orders'

interface Engine {
  start(): Promise<EngineServer>
  open(url: string): Promise<QueueStore>
}

const engines: Readonly<Record<'redis' | 'postgres' | 'mariadb', Engine>> = {
  redis: {
    start: () => redisServer({ appendfsync: 'always' }),
    async open(url) {
      const client = new Redis(url, { lazyConnect: true })
      const store = redisQueues(createRedisConnection(client, runtime), {
        runtime,
        namespace: 'test',
      })
      onTestFinished(() => store.close())
      return store
    },
  },
  mariadb: {
    start: () => mariadbServer(),
    async open(url) {
      const pool = mysql.createPool(url)
      const tables = schemaStatements(mysqlSchemas.mariadb.stores, 'mysql')
      const connection = createMysqlConnection(pool, { runtime, tables })
      const store = mysqlQueues(connection, { runtime, namespace: 'test' })
      await store.declare(queue, {})
      onTestFinished(async () => {
        await store.close()
        connection.close()
        await pool.end()
      })
      return store
    },
  },
  postgres: {
    start: () => postgresServer(),
    async open(url) {
      const pool = new Pool({ connectionString: url })
      pool.on('error', () => {}) // connections are cut on purpose
      const connection = createPostgresConnection(pool, { timers: runtime.timers })
      await connection.migrate(schemaStatements(postgresStoreSchema, 'postgres').join(';'))
      const store = postgresQueues(connection, { runtime, namespace: 'test' })
      onTestFinished(async () => {
        await store.close()
        connection.close()
        await pool.end()
      })
      return store
    },
  },
}

interface Child {
  readonly process: ChildProcess
  heard<Report>(): Promise<Report>
}

/** A consumer in a process of its own. */
function consumerProcess(engine: string, url: string, count: number, ttlMs: number): Child {
  const file = fileURLToPath(new URL('queue-consumer.live-child.mjs', import.meta.url))
  const args = [file, engine, url, queue, String(count), String(ttlMs)]
  const child = spawn(process.execPath, args, { stdio: ['pipe', 'pipe', 'inherit'] })
  onTestFinished(() => void child.kill('SIGKILL'))
  const lines = createInterface({ input: child.stdout })[Symbol.asyncIterator]()
  return { process: child, heard: async () => JSON.parse((await lines.next()).value) }
}

function collect(store: QueueStore, ttlMs: number, settles: boolean) {
  const got: Delivery[] = []
  const messageSource = store.receive(
    queue,
    { inFlightMax: 16, ttlMs },
    {
      delivered(delivery) {
        got.push(delivery)
        if (settles) void messageSource.settle(delivery.receipt, done)
      },
      lost() {},
    },
  )
  return { got, messageSource }
}

/** Sends until the time is over, each again until it is known to be stored. @returns how many. */
async function sendFor(store: QueueStore, durationMs: number): Promise<number> {
  const endMs = runtime.clock.monotonicMs() + durationMs
  let sent = 0
  const lane = async (): Promise<void> => {
    while (runtime.clock.monotonicMs() < endMs) {
      const message = { id: String(sent++), body: 'x', once: 'remembered' } as const
      let isStored = false
      while (!isStored) {
        try {
          await store.publish(queue, message)
          isStored = true
        } catch (error) {
          expect(outcomeOf(error)).not.toBe('invalid')
          await passMs(20)
        }
      }
    }
  }
  await Promise.all(Array.from({ length: 16 }, lane))
  return sent
}

const different = (got: readonly Delivery[]) => new Set(got.map(({ message }) => message.id)).size
const patience = { timeout: 30_000, interval: 20 }

for (const name of ['redis', 'postgres', 'mariadb'] as const) {
  const engine = engines[name]
  engineSuite(name, `queues in ${name} under faults`, () => {
    test('QU-3: attempts go on over three consumers that were killed', async () => {
      await using server = await engine.start()
      const store = await engine.open(server.url)
      await store.publish(queue, { id: 'poison', body: '' })
      for (const attempt of [1, 2, 3]) {
        const child = consumerProcess(name, server.url, 1, 500)
        expect(await child.heard()).toEqual({ attempts: [attempt] })
        child.process.kill('SIGKILL')
      }
      const { got, messageSource } = collect(store, 500, true)
      await expect.poll(() => got.map(({ attempt }) => attempt), patience).toEqual([4])
      await messageSource.stop()
    })

    test('QU-2: a consumer stopped past its ttl has lost, and cannot settle what another has', async () => {
      await using server = await engine.start()
      const store = await engine.open(server.url)
      await store.publish(queue, { id: 'contested', body: '' })
      const child = consumerProcess(name, server.url, 1, 1_000)
      await child.heard()
      child.process.kill('SIGSTOP')
      const { got, messageSource } = collect(store, 60_000, false)
      await expect.poll(() => got.length, patience).toBe(1)
      child.process.kill('SIGCONT')
      child.process.stdin?.write('settle\n')
      expect(await child.heard()).toEqual({ settled: 'lost', lost: 1 })
      const back = { outcome: 'retry', delayMs: 0 } as const
      expect(await messageSource.settle(got[0]?.receipt ?? '', back)).toBe('settled')
      await expect.poll(() => got.length, patience).toBe(2)
      child.process.kill('SIGKILL')
      const stopped = messageSource.stop()
      await messageSource.settle(got[1]?.receipt ?? '', done)
      await stopped
    })

    test('QU-1: connections cut again and again lose nothing, and store no remembered id twice', async () => {
      await using server = await engine.start()
      await using proxy = await cutter(server.url)
      const store = await engine.open(proxy.url)
      const { got, messageSource } = collect(store, 60_000, true)
      let isOver = false
      const disconnects = (async () => {
        while (!isOver) {
          await passMs(100)
          proxy.hold('replies') // done, but the answer does not arrive
          await passMs(10)
          proxy.reset()
          proxy.heal()
        }
      })()
      const sent = await sendFor(store, 3_000)
      isOver = true
      await disconnects
      await expect.poll(() => different(got), patience).toBe(sent)
      await messageSource.stop()
      expect(got.length, 'deliveries').toBe(sent)
      expect(await store.stats(queue)).toMatchObject({ ready: 0, inFlight: 0 })
    })

    test('QU-1: a server killed and restarted under load loses nothing that was stored', async () => {
      await using server = await engine.start()
      const store = await engine.open(server.url)
      const { got, messageSource } = collect(store, 2_000, true)
      const sending = sendFor(store, 2_500)
      await passMs(800)
      await server.kill()
      await server.restart()
      const sent = await sending
      await expect.poll(() => different(got), patience).toBe(sent)
      // Settlements of the last moments may be lost: these messages come again, and none stays in flight.
      const left = async () => {
        const { ready, inFlight } = await store.stats(queue)
        return ready + inFlight
      }
      await expect.poll(left, patience).toBe(0)
      await messageSource.stop()
    })
  })
}

engineSuite('redis', 'queues in Redis after a rollback', () => {
  test('QU-1: a server that comes back older than its consumer delivers all it has', async () => {
    await using server = await redisServer({ settings: { appendonly: 'no' } })
    const admin = new Redis(server.url)
    admin.on('error', () => {}) // the server is killed on purpose
    onTestFinished(() => admin.disconnect())
    const store = await engines.redis.open(server.url)
    const ids = Array.from({ length: 40 }, (_, index) => String(index))
    await Promise.all(ids.map((id) => store.publish(queue, { id, body: '' })))
    const { got, messageSource } = collect(store, 1_000, false)
    await expect.poll(() => got.length, patience).toBe(16)
    await admin.save()
    // What follows, the server forgets: eight settlements, and the deliveries that they made room for.
    await Promise.all(got.slice(0, 8).map(({ receipt }) => messageSource.settle(receipt, done)))
    await expect.poll(() => got.length, patience).toBe(24)
    await server.kill()
    await server.restart()
    const heir = collect(store, 1_000, true)
    const settleAndCount = async () => {
      for (const { receipt } of got) void messageSource.settle(receipt, done)
      const { ready, inFlight } = await store.stats(queue).catch(() => ({ ready: 1, inFlight: 0 }))
      return ready + inFlight
    }
    await expect.poll(settleAndCount, patience).toBe(0)
    expect(different([...got, ...heir.got])).toBe(ids.length)
    await Promise.all([messageSource.stop(), heir.messageSource.stop()])
  })
})
