/** One refused value or one locked row in a batch affects only its own caller, on real SQL servers. */
import { mkdtempSync, rmSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import mysql2 from 'mysql2/promise'
import pg from 'pg'
import { afterAll, beforeAll, describe, expect, onTestFinished, test } from 'vitest'
import { nodeRuntime } from '../../../src/api/runtime/nodejs.ts'
import {
  type EngineServer,
  engineSuiteWith,
  mariadbServer,
  mysqlServer,
  postgresServer,
} from '../../../src/api/testing/engines.ts'
import { saga } from '../../../src/api/transactions.ts'
import { silentObserver } from '../../../src/core/observability/observer.ts'
import type { Driver } from '../../../src/core/ports/driver.ts'
import type { Delivery } from '../../../src/core/ports/queue-store.ts'
import type { RecordStore, RecordWrite } from '../../../src/core/ports/record-store.ts'
import { mariadb } from '../../../src/drivers/mariadb/driver.ts'
import { postgres } from '../../../src/drivers/postgres/driver.ts'
import { sqlite } from '../../../src/drivers/sqlite/driver.ts'
import { holdfast } from '../../../src/index.ts'

const engineSuite = engineSuiteWith(describe, { controlled: true })
const runtime = nodeRuntime()
const patiently = { timeout: 30_000 }
const codeOf = (call: Promise<unknown>) =>
  call.then(
    () => 'ok',
    ({ code }) => code,
  )
const refusedInTheMiddle = ['ok', 'invalid-argument', 'ok']
const rate = (key: string) =>
  [{ key, algorithm: 'bucket', count: 100, everyMs: 1_000_000, cost: 1 }] as const

async function storesOf(
  driver: Driver<'queues' | 'records' | 'leases' | 'logs' | 'rates' | 'database'>,
) {
  const stores = await driver.open({ runtime, namespace: 'shop', observer: silentObserver })
  onTestFinished(() => stores.close())
  return stores
}
type Stores = Awaited<ReturnType<typeof storesOf>>

async function application(
  url: string,
): Promise<(text: string) => Promise<Record<string, unknown>[]>> {
  if (url.startsWith('postgres')) {
    const client = new pg.Client(url)
    await client.connect()
    onTestFinished(() => client.end())
    return async (text) => (await client.query(text)).rows
  }
  const connection = await mysql2.createConnection(url)
  onTestFinished(() => connection.end())
  return async (text) => (await connection.query(text))[0] as never
}

async function received({ queues }: Stores, queue: string, ids: readonly string[]) {
  await queues.declare(queue, {})
  for (const id of ids) await queues.publish(queue, { id, body: id })
  const deliveries: Delivery[] = []
  const messageSource = queues.receive(
    queue,
    { inFlightMax: 10, ttlMs: 20_000 },
    { delivered: (one) => void deliveries.push(one), lost() {} },
  )
  await expect.poll(() => deliveries.length, patiently).toBe(ids.length)
  return { messageSource, deliveries }
}

/** The middle call needs the locked row. The others, and a later one, must end while it is still locked. */
async function expectOnlyOneWaits(
  url: string,
  lock: string,
  call: (name: string) => Promise<unknown>,
) {
  const query = await application(url)
  await query(
    'set session characteristics as transaction isolation level read committed'.replace(
      url.startsWith('postgres') ? '' : ' characteristics as',
      '',
    ),
  )
  await query('begin')
  expect(await query(`${lock} for update`)).toHaveLength(1)
  const [first, held, last] = ['a', 'held', 'z'].map((name) => codeOf(call(name)))
  expect([await first, await last, await codeOf(call('later'))]).toEqual(['ok', 'ok', 'ok'])
  await query('commit')
  expect(['ok', 'unavailable']).toContain(await held)
}

type Calls = readonly (() => Promise<unknown>)[]

/** Makes rounds of calls of every kind, with names that differ only where a collation or JSON could confuse them. */
async function exerciseRecords(
  records: RecordStore,
  space: string,
  runRound: (calls: Calls) => Promise<unknown[]>,
): Promise<unknown[]> {
  const keys = ['a', 'A', 'a ', 'ä', '"\\', 'null', '😀', '😁', 'a\n', '😀'.repeat(256)]
  const changes: readonly Partial<RecordWrite>[] = [
    { value: '5', dueInMs: 600_000 },
    { value: '"\\u0000 \\" 😀"', expiresInMs: 600_000 },
    { dueInMs: 'never', wakes: true },
    { expiresInMs: 0 },
    { value: '9223372036854775806' },
    { value: `"${'long'.repeat(40_000)}"` },
    { value: 'null', expiresInMs: 0 },
  ]
  const read = () => Promise.all(keys.map((key) => records.get(space, key)))
  const history: unknown[] = []
  for (let round = 0; round < changes.length; round += 1) {
    const before = await read()
    const puts = keys.flatMap((key, index) => {
      const change = changes[(index + round) % changes.length]
      const put = (write: Partial<RecordWrite>) => () =>
        records.put({ space, key, expected: 'absent', ...write }).then(Boolean)
      const version = before[index]?.version
      const fitting = put(version ? { ...change, expected: version } : { value: '0', ...change })
      return [put({ expected: 1n }), fitting, fitting, put({ value: '1', expiresInMs: 0 })]
    })
    const additions = keys.flatMap((key) =>
      [
        { id: 'x' },
        { max: 6 },
        { by: -7, min: 0 },
        { id: 'x' },
        { id: `r${round}` },
        { by: -1 },
      ].map(
        (addition) => () =>
          records.add(space, key, { by: 1, ...addition }).catch(({ code }) => code),
      ),
    )
    const gets = keys.map((key) => async () => (await records.get(space, key))?.value)
    for (const calls of [puts, gets, additions, gets]) history.push(await runRound(calls))
    const due = await records.listDue?.(space, { prefix: '', limit: 100 })
    history.push(due?.map(({ key }) => key).sort())
  }
  return history
}

for (const [engine, start] of [
  ['postgres', postgresServer],
  ['mariadb', mariadbServer],
  ['mysql', mysqlServer],
] as const) {
  engineSuite(engine, `batches on ${engine}`, () => {
    const isPostgres = engine === 'postgres'
    let server: EngineServer
    beforeAll(async () => {
      server = await start()
    })
    afterAll(() => server.stop())
    const open = (url = server.url) => storesOf(isPostgres ? postgres(url) : mariadb(url))

    test('a constraint refuses one message and one settlement', async () => {
      const [stores, query] = [await open(), await application(server.url)]
      const { messageSource, deliveries } = await received(stores, 'checked', [
        'a',
        'no-retry',
        'z',
      ])
      await query(
        `alter table holdfast_queue_message add constraint rule check (body <> 'bad' and (id <> 'no-retry' or state <> 'l'))`,
      )
      const sends = ['a', 'bad', 'z'].map((body) =>
        stores.queues.publish('other', { id: body, body }),
      )
      expect(await Promise.all(sends.map(codeOf))).toEqual(refusedInTheMiddle)
      const settled = deliveries.map(({ receipt }) =>
        messageSource.settle(receipt, { outcome: 'retry', delayMs: 600_000 }),
      )
      expect(await Promise.all(settled.map(codeOf))).toEqual(refusedInTheMiddle)
      expect(await stores.queues.stats('checked')).toMatchObject({
        delayed: 2,
        dead: 1,
        inFlight: 0,
      })
      await messageSource.stop()
    })

    test('a locked message delays only its own acknowledgement', async () => {
      const stores = await open()
      const { messageSource, deliveries } = await received(stores, 'locked', [
        'a',
        'held',
        'z',
        'later',
      ])
      const [row] = await (await application(server.url))(
        "select row_id from holdfast_queue_message where id = 'held'",
      )
      const results: string[] = []
      await expectOnlyOneWaits(
        server.url,
        `select 1 from holdfast_queue_message where row_id = ${row?.row_id}`,
        async (id) => {
          const receipt = deliveries.find(({ message }) => message.id === id)?.receipt ?? ''
          results.push(await messageSource.settle(receipt, { outcome: 'done' }))
        },
      )
      expect(results).toEqual(Array(4).fill('settled'))
      expect(await stores.queues.stats('locked')).toMatchObject({ ready: 0, inFlight: 0 })
      await messageSource.stop()
    })

    test('a locked record or lease delays no other', async () => {
      const { records, leases } = await open()
      const add = (key: string) => records.add('sums', key, { by: 1 })
      const acquire = (name: string) =>
        leases.acquire({ name, ttlMs: 10, attemptId: runtime.random.id('attempt') })
      await Promise.all([add('held'), acquire('held')])
      await expectOnlyOneWaits(server.url, 'select 1 from holdfast_record', add)
      await expectOnlyOneWaits(server.url, 'select 1 from holdfast_lease', acquire)
    })

    test('a locked or refused record delays and fails no other write', async () => {
      const { records } = await open()
      const put = (key: string, value = '1') =>
        records.put({ space: 'writes', key, expected: 'absent', value })
      await put('held')
      const name = isPostgres ? 'key' : 'name'
      const held = `select 1 from holdfast_record where space like '%writes' and ${name} = 'held'`
      await expectOnlyOneWaits(server.url, held, put)

      const query = await application(server.url)
      await query("alter table holdfast_record add constraint no_13 check (value <> '13')")
      onTestFinished(async () => {
        await query('alter table holdfast_record drop constraint no_13')
      })
      const puts = [put('b'), put('c', '13'), put('c')]
      expect(await Promise.all(puts.map(codeOf))).toEqual(refusedInTheMiddle)
      expect(await records.get('writes', 'c')).toMatchObject({ value: '1' })
      const sums = [12, 1, 2].map((by) =>
        records.add('writes', 'sum', { by }).catch(() => 'refused'),
      )
      // MySQL stores only the last sum of a round trip.
      expect(await Promise.all(sums)).toEqual(isPostgres ? [12n, 'refused', 14n] : [12n, 13n, 15n])
    })

    test('concurrent calls on records share statements, and end as they do one by one', async () => {
      const { records } = await open()
      const inTurn = await exerciseRecords(records, 'in-turn', async (calls) => {
        const results: unknown[] = []
        for (const call of calls) results.push(await call())
        return results
      })
      const atOnce = await exerciseRecords(records, 'at-once', (calls) =>
        Promise.all(calls.map((call) => call())),
      )
      expect(atOnce).toEqual(inTurn)
      if (isPostgres) return

      const query = await application(server.url)
      const commits = async () =>
        Number((await query("show global status like 'Com_commit'"))[0]?.Value)
      const before = await commits()
      const keys = Array.from({ length: 32 }, (_, index) => `k${index}`)
      await Promise.all(keys.map(() => records.add('shared', 'hot', { by: 1 })))
      await Promise.all(
        keys.map((key) => records.put({ space: 'shared', key, expected: 'absent', value: '1' })),
      )
      expect((await commits()) - before).toBeLessThan(16)
    })

    if (engine === 'mariadb') {
      test('empty strings stay empty with EMPTY_STRING_IS_NULL', async () => {
        const query = await application(server.url)
        await query("set global sql_mode = 'EMPTY_STRING_IS_NULL'")
        const { records, leases } = await open()
        await records.put({ space: 'empty', key: 'k', expected: 'absent', value: '1' })
        expect(await records.list('empty', { limit: 5 })).toMatchObject([{ key: 'k', value: '1' }])
        expect(
          await leases.acquire({ name: 'free', ttlMs: 1_000, attemptId: 'one' }),
        ).toHaveProperty('lease')
      })
    }
    if (!isPostgres) return

    test('a locked id fails no other send', async () => {
      const { queues } = await open()
      const send = (id: string) => queues.publish('ids', { id, body: id, once: 'remembered' })
      await send('held')
      await expectOnlyOneWaits(
        server.url,
        "select 1 from holdfast_queue_seen where id = 'held'",
        send,
      )
    })

    test('a locked rate limit delays no other, and sends behind a locked key keep their order', async () => {
      const [{ rates, queues }, query] = [await open(), await application(server.url)]
      await rates.take(rate('held'))
      await expectOnlyOneWaits(server.url, 'select 1 from holdfast_rate', (key) =>
        rates.take(rate(key)),
      )
      const send = (id: string, key: string) => queues.publish('keys', { id, key, body: 'keyed' })
      await send('1', 'held')
      await query('begin; select from holdfast_queue_key for update')
      const waiting = [send('2', 'held'), send('3', 'held')]
      await send('x', 'free')
      waiting.push(send('4', 'held'))
      await send('y', 'free')
      await query('commit')
      await Promise.all(waiting)
      const rows = await query(
        "select id from holdfast_queue_message where body = 'keyed' order by row_id",
      )
      expect(rows.map(({ id }) => id).join('')).toBe('1xy234')
    })

    test('a character that LATIN1 lacks fails only its own call, and parks its saga', async () => {
      await (await application(server.url))(
        "create database latin encoding 'LATIN1' locale 'C' template template0",
      )
      const url = Object.assign(new URL(server.url), { pathname: '/latin' }).href
      const driver = postgres(url)
      const stores = await driver.open({ runtime, namespace: 'shop', observer: silentObserver })
      onTestFinished(() => stores.close())
      const { queues, records, leases, logs, rates, cache } = stores
      await logs.declare('events', { partitions: 1 })
      const calls: readonly ((text: string) => Promise<unknown>)[] = [
        (body) => queues.publish('mail', { id: 'id', body }),
        (key) => records.put({ space: 'notes', key, expected: 'absent', value: 'v' }),
        (name) => leases.acquire({ name, ttlMs: 1_000, attemptId: 'one' }),
        (body) => logs.append('events', { id: 'id', body }),
        (key) => rates.take(rate(key)),
        (key) => cache.read('pages', key),
      ]
      for (const call of calls) {
        expect(
          await Promise.all(['a', '€', 'z'].map((text) => codeOf(call(text)))),
          String(call),
        ).toEqual(refusedInTheMiddle)
      }

      const { messageSource, deliveries } = await received(stores, 'letters', ['a'])
      expect(
        await messageSource.settle(deliveries[0]?.receipt ?? '', {
          outcome: 'dead',
          reason: '5 €',
        }),
      ).toBe('settled')
      expect(
        await (await application(url))(
          "select reason from holdfast_queue_message where state = 'd'",
        ),
      ).toEqual([{ reason: '5 \\u20ac' }])
      await messageSource.stop()

      const node = holdfast({ namespace: 'shop', otherwise: driver, observe: [] })
      onTestFinished(() => node.stop())
      const order = saga(node, 'order', { version: 1 }).step('price', {
        run: () => '5 €',
        compensate() {},
      })
      await node.start()
      await order.begin({}, { id: 'one' })
      await expect
        .poll(() => order.find('one'), patiently)
        .toMatchObject({
          status: 'parked',
          reason: expect.stringContaining('LATIN1'),
        })
    })

    test('every sequence of the stores belongs to a column', async () => {
      await open()
      const unowned = `select relname from pg_class c where relkind = 'S'
        and not exists (select from pg_depend where objid = c.oid and refobjsubid > 0)`
      expect(await (await application(server.url))(unowned)).toEqual([])
    })

    test('plans that were made for a small table are replaced when it grows', async () => {
      const query = await application(server.url)
      const pool = new pg.Pool({ connectionString: server.url, max: 1 })
      onTestFinished(() => pool.end())
      const { records } = await storesOf(postgres(pool))
      await query('alter table holdfast_record set (autovacuum_enabled = false)')
      await query('vacuum analyze holdfast_record')
      async function scansOfGets(): Promise<number> {
        const scans = async () => {
          await pool.query('select pg_stat_force_next_flush()')
          return Number(
            (
              await pool.query(
                "select seq_scan from pg_stat_user_tables where relname = 'holdfast_record'",
              )
            ).rows[0].seq_scan,
          )
        }
        const before = await scans()
        for (let at = 0; at < 10; at += 1) await records.get('sums', 'held')
        return (await scans()) - before
      }
      expect(await scansOfGets()).toBeGreaterThan(0)
      await query(
        "insert into holdfast_record (space, key, version, value) select 'burst', n, 1, 'v' from generate_series(1, 20000) n",
      )
      await expect.poll(scansOfGets, patiently).toBe(0)
    })
  })
}

test('on SQLite, a trigger refuses one message and one record', async () => {
  const folder = mkdtempSync(join(tmpdir(), 'holdfast-batches-'))
  onTestFinished(() => rmSync(folder, { recursive: true }))
  const path = join(folder, 'shop.db')
  const { queues, records, database } = await storesOf(sqlite(path))
  const calls = [
    (id: string) => queues.publish('mail', { id, key: 'one', body: id }),
    (key: string) => records.put({ space: 'notes', key, expected: 'absent', value: '1' }),
  ]
  for (const call of calls) await call('first')
  const rule = (table: string, column: string): string =>
    `create trigger ${table}_rule before insert on ${table} when new.${column} = 'bad' begin select raise(abort, 'no'); end`
  for (const text of [rule('holdfast_queue_message', 'id'), rule('holdfast_document', 'key')]) {
    await database.run({ text, values: [] })
  }
  for (const call of calls) {
    expect(await Promise.all(['a', 'bad', 'z'].map((text) => codeOf(call(text))))).toEqual(
      refusedInTheMiddle,
    )
  }
})
