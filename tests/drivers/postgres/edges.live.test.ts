/** States of Postgres that no contract case can bring about: each test makes one with SQL of its own. */
import pg from 'pg'
import { afterAll, beforeAll, describe, expect, onTestFinished, test } from 'vitest'
import { postgres } from '../../../src/api/drivers/postgres.ts'
import { silentObserver } from '../../../src/api/observability.ts'
import { nodeRuntime } from '../../../src/api/runtime/nodejs.ts'
import {
  type EngineServer,
  engineSuiteWith,
  postgresServer,
} from '../../../src/api/testing/engines.ts'
import type { DriverStores } from '../../../src/core/ports/driver.ts'
import { losesPartition } from '../lost-partition.ts'

const engineSuite = engineSuiteWith(describe, { controlled: true })
const patience = { timeout: 20_000 }

engineSuite('postgres', 'rare states of Postgres', () => {
  const runtime = nodeRuntime()
  let server: EngineServer
  let pool: pg.Pool
  let stores: DriverStores<'queues' | 'registry' | 'logs'>
  beforeAll(async () => {
    server = await postgresServer()
    pool = new pg.Pool({ connectionString: server.url })
    pool.on('error', () => {}) // the server stops
    stores = await postgres(pool).open({ runtime, namespace: 'shop', observer: silentObserver })
  })
  afterAll(async () => {
    await stores.close()
    await pool.end()
    await server.stop()
    await runtime.close()
  })

  test('a queue or log whose row is gone is declared again', async () => {
    const { queues, logs } = stores
    await Promise.all([queues.declare('emptied', {}), logs.declare('emptied', { partitions: 1 })])
    await pool.query(`delete from holdfast_queue where name = 'shop:emptied';
      delete from holdfast_log where name = 'shop:emptied'`)
    await queues.publish('emptied', { id: 'a', body: '' })
    await logs.append('emptied', { id: 'a', body: '' })
    expect(await queues.stats('emptied')).toMatchObject({ ready: 1 })
    expect((await logs.read('emptied', 0, 'oldest', { limit: 9 })).entries).toHaveLength(1)
  })

  test('QU-1: a lone consumer that comes back after its time leaves no message behind', async () => {
    const { queues } = stores
    await queues.declare('late', {})
    await Promise.all(['a', 'b'].map((id) => queues.publish('late', { id, body: '' })))
    const receipts: string[] = []
    const messageSource = queues.receive(
      'late',
      { inFlightMax: 1, ttlMs: 60_000 },
      { delivered: ({ receipt }) => void receipts.push(receipt), lost() {} },
    )
    await expect.poll(() => receipts.length, patience).toBe(1)
    await pool.query("update holdfast_queue_consumer set alive_until = now() - interval '1 s'")
    await messageSource.settle(receipts[0] ?? '', { outcome: 'done' })
    await expect.poll(() => receipts.length, patience).toBe(2)
    await messageSource.settle(receipts[1] ?? '', { outcome: 'retry', delayMs: 0 })
    await expect.poll(() => receipts.length, patience).toBe(3)
  })

  test('QU-9: stats tell of a message that has waited for a month', async () => {
    await stores.queues.declare('old', {})
    await stores.queues.publish('old', { id: 'old', body: '' })
    await pool.query(
      "update holdfast_queue_message set since = now() - interval '30 days' where id = 'old'",
    )
    expect((await stores.queues.stats('old')).oldestMs).toBeGreaterThan(2 ** 31)
  })

  test('RG-1: a slow registration does not take the key of a session that opened meanwhile', async () => {
    const open = () => stores.registry.openSession({ ttlMs: 600_000, owner: 'test' })
    const slow = await open()
    const blocker = await pool.connect()
    onTestFinished(() => blocker.release())
    await blocker.query('begin; select from holdfast_registry_session for update')
    const late = slow.register('key', 'slow')
    const waiting = async () =>
      (await pool.query('select from pg_locks where not granted')).rowCount
    await expect.poll(waiting, patience).toBeGreaterThan(0)
    const quick = await open()
    expect(await quick.register('key', 'quick')).toBe(true)
    await blocker.query('commit')
    expect(await late).toBe(false)
    await Promise.all([slow.close(), quick.close()])
  })

  test('KO-2: a member loses a partition whose epoch a crash gave to another', () =>
    losesPartition(stores.logs, () =>
      pool.query("update holdfast_log_claim set member = 'another'"),
    ))
})
