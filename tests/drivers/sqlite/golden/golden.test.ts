/**
 * Golden files: `format-N.sql` is a file of format N as SQL text, its migrations and then rows of every port. Each
 * later version must read them all. After appending a migration, run this file with `HOLDFAST_GOLDEN=1`: it writes the
 * file of the new format, and never one that exists. Leases and sessions live on because virtual time always begins
 * in the same boot.
 */
import { existsSync, readFileSync, writeFileSync } from 'node:fs'
import { env } from 'node:process'
import { beforeAll, describe, expect, it } from 'vitest'
import { inVirtualTime } from '../../../../src/api/testing.ts'
import type { Delivery, QueueStore } from '../../../../src/core/ports/queue-store.ts'
import type { Runtime } from '../../../../src/core/runtime/runtime.ts'
import { sleep } from '../../../../src/core/runtime/sleep.ts'
import { migrations } from '../../../../src/drivers/sqlite/migrations.ts'
import { openSqliteStores, type SqliteStores } from '../../../../src/drivers/sqlite/stores.ts'

const options = { namespace: 'shop', path: '/golden.db', durability: 'full' } as const
/** Format 1 is that of version 0.1, which `tests/golden/0.1` covers. */
const formats = migrations.map((_, index) => index + 1).slice(1)
const fileOf = (format: number): URL => new URL(`format-${format}.sql`, import.meta.url)
const rowsMark = '\n-- Rows\n'

const hourMs = 3_600_000
const long = JSON.stringify('v'.repeat(2_000))
const order = { id: 'first', key: 'k', body: '"zoë 🐙"', headers: { trace: '1' } }
const rate = { key: 'calls', algorithm: 'bucket', count: 5, everyMs: hourMs, cost: 2 } as const

/** Ends every delivery of the next second. */
async function drain(
  runtime: Runtime,
  queues: QueueStore,
  outcome: 'done' | 'dead',
): Promise<Delivery[]> {
  const got: Delivery[] = []
  function delivered(delivery: Delivery): void {
    got.push(delivery)
    void inflow.settle(delivery.receipt, { outcome, reason: 'poison' })
  }
  const inflow = queues.receive(
    'orders',
    { inFlightMax: 1, ttlMs: hourMs },
    { delivered, lost() {} },
  )
  await sleep(runtime.timers, 1_000)
  await inflow.stop()
  return got
}

async function fill(runtime: Runtime, stores: SqliteStores): Promise<void> {
  const { leases, registry, records, queues, logs, rates } = stores
  await leases.acquire({ name: 'invoice', ttlMs: hourMs, attemptId: 'a', holder: 'one' })
  await (await registry.openSession({ ttlMs: hourMs, owner: 'one' })).register('bank/1', 'here')
  await records.put({ space: 's', key: 'long', value: long, expected: 'absent', dueInMs: 0 })
  await records.add('s', 'sum', { by: 7, id: 'once' })
  await queues.declare('orders', { lengthMax: 50 })
  await queues.publish('orders', { id: 'letter', body: '0' })
  await drain(runtime, queues, 'dead')
  await queues.publish('orders', { ...order, once: 'remembered' })
  await queues.publish('orders', { ...order, id: 'second' })
  await queues.publish('orders', { id: 'later', body: '0', delayMs: hourMs })
  await logs.declare('events', { partitions: 1 })
  const position = await logs.append('events', order)
  await logs.append('events', { ...order, id: 'second' })
  const member = logs.join('events', 'g', { ttlMs: hourMs }, async (part) => {
    await part.commit(position ?? '')
  })
  await sleep(runtime.timers, 1_000)
  await member.leave()
  await rates.take([rate])
}

async function dump(runtime: Runtime): Promise<string> {
  const file = await runtime.sql.open({ path: options.path, migrations })
  async function texts(sql: string): Promise<string[]> {
    const { results } = await file.run({ statements: [{ sql }], mode: 'read' })
    return (results[0]?.rows ?? []).map(({ name }) => String(name))
  }
  let text = migrations.join('') + rowsMark
  for (const table of await texts("SELECT name FROM sqlite_master WHERE type = 'table'")) {
    const columns = await texts(`SELECT name FROM pragma_table_info('${table}')`)
    const values = columns.map((column) => `quote("${column}")`).join(" || ', ' || ")
    const rows = await texts(`SELECT ${values} AS name FROM ${table}`)
    if (rows.length === 0) continue
    text += `DELETE FROM ${table};\nINSERT INTO ${table} VALUES\n  (${rows.join('),\n  (')});\n`
  }
  await file.close()
  return text
}

beforeAll(async () => {
  const newest = fileOf(migrations.length)
  if (env.HOLDFAST_GOLDEN !== '1' || existsSync(newest)) return
  let text = ''
  await inVirtualTime(async (_, runtime) => {
    const stores = await openSqliteStores({ runtime, ...options })
    await fill(runtime, stores)
    text = await dump(runtime)
    await stores.close()
  })
  writeFileSync(newest, text)
})

async function expectFilled(runtime: Runtime, stores: SqliteStores): Promise<void> {
  const { leases, registry, records, queues, logs, rates } = stores
  expect(await leases.read('invoice')).toMatchObject([{ holder: 'one' }])
  expect(await registry.list('bank/')).toMatchObject([{ key: 'bank/1', value: 'here' }])
  expect(await records.take('s', { limit: 9, holdMs: hourMs })).toMatchObject({
    records: [{ value: long }],
  })
  expect(await records.add('s', 'sum', { by: 1, id: 'once' })).toBe(7n)
  expect(await records.add('s', 'sum', { by: 1 })).toBe(8n)
  expect(await queues.declare('orders', {})).toMatchObject({ lengthMax: 50 })
  expect(await queues.stats('orders')).toMatchObject({ ready: 1, blocked: 1, delayed: 1, dead: 1 })
  expect(await queues.publish('orders', { ...order, once: 'remembered' })).toBe('duplicate')
  const both = [order, { ...order, id: 'second' }]
  expect((await drain(runtime, queues, 'done')).map(({ message }) => message)).toEqual(both)
  expect(await queues.inspection?.deadLetters('orders', { limit: 9 })).toMatchObject([
    { message: { id: 'letter' }, reason: 'poison' },
  ])
  expect((await logs.read('events', 0, 'oldest', { limit: 9 })).entries).toMatchObject(both)
  expect(await logs.stats('events', 'g')).toMatchObject({ waiting: 1 })
  expect(await rates.take([rate])).toMatchObject({ limits: [{ remaining: 1 }] })
}

describe.each(formats)('format %i', (format) => {
  it('G-10: its migrations are as they were released; a change is a new migration', () => {
    const [released] = readFileSync(fileOf(format), 'utf8').split(rowsMark)
    expect(migrations.slice(0, format).join('')).toBe(released)
  })

  it('G-10: every port reads what it stored', () => {
    const scripts = [readFileSync(fileOf(format), 'utf8'), ...Array(format - 1).fill('SELECT 1')]
    return inVirtualTime(async (_, runtime) => {
      await (await runtime.sql.open({ path: options.path, migrations: scripts })).close()
      const stores = await openSqliteStores({ runtime, ...options })
      await expectFilled(runtime, stores)
      await stores.close()
    })
  })
})
