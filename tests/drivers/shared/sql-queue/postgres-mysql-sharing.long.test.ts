/** The queues of one store share statements, but not failures. Statements are counted as the store sends them. */
import mysql2 from 'mysql2/promise'
import pg from 'pg'
import { afterAll, beforeAll, describe, expect, onTestFinished, test } from 'vitest'
import { nodeRuntime } from '../../../../src/api/runtime/nodejs.ts'
import {
  type EngineServer,
  engineSuiteWith,
  mariadbServer,
  mysqlServer,
  postgresServer,
} from '../../../../src/api/testing/engines.ts'
import type { Delivery, QueueStore } from '../../../../src/core/ports/queue-store.ts'
import { schemaStatements } from '../../../../src/core/runtime/migrations/sql-statements.ts'
import { sleep } from '../../../../src/core/runtime/sleep.ts'
import { createMysqlConnection } from '../../../../src/drivers/mysql-family/client.ts'
import { mysqlQueues } from '../../../../src/drivers/mysql-family/queues.ts'
import { mysqlSchemas } from '../../../../src/drivers/mysql-family/schema.ts'
import { createPostgresConnection } from '../../../../src/drivers/postgres/client.ts'
import { postgresQueues } from '../../../../src/drivers/postgres/queues.ts'
import { sqlStateOf } from '../../../../src/drivers/postgres/server/errors.ts'
import { postgresStoreSchema } from '../../../../src/drivers/postgres/server/schema.ts'

const engineSuite = engineSuiteWith(describe, { controlled: true })
const runtime = nodeRuntime()
const patiently = { timeout: 30_000 }
const namesOf = (prefix: string, length: number) => Array.from({ length }, (_, at) => prefix + at)

function recording<Connection extends { urgent: object }>(
  connection: Connection,
  sent: string[],
  errors: unknown[] = [],
) {
  const rethrow = (error: unknown) => {
    errors.push(error)
    throw error
  }
  const wrap = (target) => ({
    ...target,
    query: (text, values) => sent.push(text) && target.query(text, values).catch(rethrow),
    call: (name, values) => sent.push(name) && target.call(name, values),
  })
  return { ...wrap(connection), urgent: wrap(connection.urgent) } as Connection
}

async function open(url: string, { createsTables = false, isMysql = false } = {}) {
  const sent: string[] = []
  const options = { runtime, namespace: 'shop' }
  if (url.startsWith('postgres')) {
    const pool = new pg.Pool({ connectionString: url })
    const connection = createPostgresConnection(pool, { timers: runtime.timers })
    if (createsTables)
      await connection.migrate(schemaStatements(postgresStoreSchema, 'postgres').join(';'))
    const errors: unknown[] = []
    const store = postgresQueues(recording(connection, sent, errors), options)
    const close = () =>
      store
        .close()
        .then(connection.close)
        .then(() => pool.end())
    if (!createsTables) onTestFinished(close)
    const query = async (text: string) => (await pool.query(text)).rows
    return { store, sent, errors, close, query }
  }
  const pool = mysql2.createPool(url)
  const schema = mysqlSchemas[isMysql ? 'mysql' : 'mariadb'].stores
  const tables = createsTables ? schemaStatements(schema, 'mysql') : []
  const connection = createMysqlConnection(pool, { runtime, tables })
  await connection.query('select 1')
  const store = mysqlQueues(recording(connection, sent), options)
  const close = () =>
    store
      .close()
      .then(connection.close)
      .then(() => pool.end())
  if (!createsTables) onTestFinished(close)
  return { store, sent, close, query: async (text: string) => (await pool.query(text))[0] as never }
}

function consume(store: QueueStore, queue: string, { ttlMs = 30_000, settles = true } = {}) {
  const deliveries: Delivery[] = []
  const messageSource = store.receive(
    queue,
    { inFlightMax: 32, ttlMs },
    {
      delivered(delivery) {
        deliveries.push(delivery)
        if (settles) void messageSource.settle(delivery.receipt, { outcome: 'done' })
      },
      lost() {},
    },
  )
  return { messageSource, deliveries, ids: () => deliveries.map(({ message }) => message.id) }
}

for (const [engine, start] of [
  ['postgres', postgresServer],
  ['mariadb', mariadbServer],
  ['mysql', mysqlServer],
] as const) {
  engineSuite(engine, `many queues on ${engine}`, () => {
    let server: EngineServer
    beforeAll(async () => {
      server = await start()
      await (await open(server.url, { createsTables: true, isMysql: engine === 'mysql' })).close()
    })
    afterAll(() => server.stop())

    test('100 idle consumers send at most three times the statements of one, and stay alive', async () => {
      const [one, many] = [await open(server.url), await open(server.url)]
      consume(one.store, 'single', { ttlMs: 2_000 })
      for (const name of [...namesOf('idle', 80), ...Array(20).fill('crowded')]) {
        consume(many.store, name, { ttlMs: 2_000 })
        await sleep(runtime.timers, 10)
      }
      const rows = () =>
        one.query('select id, alive_until from holdfast_queue_consumer order by id')
      await expect.poll(rows, patiently).toHaveLength(101)
      await sleep(runtime.timers, 4_000)
      const before = await rows()
      one.sent.length = 0
      many.sent.length = 0
      await sleep(runtime.timers, 4_500)
      expect(many.sent.length).toBeLessThanOrEqual(3 * one.sent.length)
      const renewed = async () =>
        (await rows()).filter(
          ({ id, alive_until }, at) => id === before[at].id && alive_until > before[at].alive_until,
        )
      await expect.poll(renewed, patiently).toHaveLength(101)
    })

    test('idle consumers find what is ready, due or abandoned, and replace a lost row', async () => {
      const [{ store, query }, other] = [await open(server.url), await open(server.url)]
      const names = ['ready', 'due', 'abandoned', 'unknown', 'deleted', 'paused']
      const ofQueue = (name: string) =>
        `queue = (select id from holdfast_queue where name = 'shop:${name}')`
      for (const name of ['abandoned', 'unknown', 'paused']) {
        await other.store.publish(name, { id: name, body: '', delayMs: 3_600_000 })
      }
      await other.store.admin?.pause('paused', true)
      const consumers = names.map((name) => consume(store, name, { ttlMs: 500 }))
      const rows = () => query('select id from holdfast_queue_consumer')
      await expect.poll(rows, patiently).toHaveLength(names.length)
      await sleep(runtime.timers, 1_000)

      await other.store.publish('ready', { id: 'ready', body: '' })
      await other.store.publish('due', { id: 'due', body: '', delayMs: 300 })
      const expired =
        engine === 'postgres'
          ? "overriding system value values (7777, %, now(), '')"
          : 'values (7777, %, 0)'
      await query(
        `update holdfast_queue_message set state = 'f', consumer = 7777 where id = 'abandoned'`,
      )
      await query(
        `insert into holdfast_queue_consumer (id, queue, alive_until${engine === 'postgres' ? ', channel' : ''})
        ${expired.replace('%', "(select id from holdfast_queue where name = 'shop:abandoned')")}`,
      )
      // As after a failover that lost the acknowledgement.
      await query(`update holdfast_queue_message set state = 'f', attempts = 1,
        consumer = (select id from holdfast_queue_consumer where ${ofQueue('unknown')}) where id = 'unknown'`)
      await query(`update holdfast_queue_message set state = 'r' where id = 'paused'`)
      await query(`delete from holdfast_queue_consumer where ${ofQueue('deleted')}`)

      await expect
        .poll(() => consumers.flatMap(({ ids }) => ids()), patiently)
        .toEqual(['ready', 'due', 'abandoned', 'unknown'])
      await expect.poll(rows, patiently).toHaveLength(names.length)
      expect(consumers.at(-1)?.ids()).toEqual([])
    })
    if (engine !== 'postgres') return

    const codeOf = (call: Promise<unknown>) => call.catch(({ code }) => code)

    test('50 busy queues share their statements, and each gets its own messages in order', async () => {
      const { store, sent, errors } = await open(server.url)
      const names = namesOf('busy', 50)
      const consumers = names.map((name) => consume(store, name))
      await Promise.all(names.map((name) => store.declare(name, {})))
      await sleep(runtime.timers, 1_000)
      sent.length = 0
      for (let round = 0; round < 20; round++) {
        const sends = names.map((name, at) =>
          store.publish(name, {
            id: `${name}-${round}`,
            body: '"\\{é',
            ...[{}, { once: 'remembered' as const }, { key: 'k' }][at % 3],
          }),
        )
        expect(await Promise.all(sends)).toEqual(names.map(() => 'stored'))
      }
      await expect
        .poll(() => consumers.map(({ ids }) => ids()), patiently)
        .toEqual(names.map((name) => namesOf(`${name}-`, 20)))
      expect(consumers[7]?.deliveries[0]?.message.body).toBe('"\\{é')
      // On a slow server a shared statement can time out on a lock, and each queue then resends alone.
      const lockTimeouts = errors.filter((error) => sqlStateOf(error) === '55P03').length
      expect(sent.length).toBeLessThan(500 + lockTimeouts * names.length)
    })

    test('one busy queue sends no shared statement', async () => {
      const { store, sent } = await open(server.url)
      const { deliveries } = consume(store, 'only')
      await Promise.all(namesOf('m', 200).map((id) => store.publish('only', { id, body: '' })))
      await expect.poll(() => deliveries.length, patiently).toBe(200)
      expect(sent.filter((text) => /unnest|json_to_recordset|any\(/.test(text))).toEqual([])
    })

    test('a full, stale or refusing queue and a duplicate affect only their own send', async () => {
      const { store, query } = await open(server.url)
      const names = ['plain', 'full', 'stale', 'repeated', 'refusing']
      const send = (name: string, id: string) =>
        codeOf(
          store.publish(name, {
            id: name === 'repeated' ? name : id,
            body: name,
            once: 'remembered',
          }),
        )
      await store.declare('full', { lengthMax: 1 })
      for (const name of names) await send(name, 'first')
      await query("delete from holdfast_queue where name = 'shop:stale'")
      // The length check is cached for a time that grows with its duration.
      await expect.poll(() => send('full', 'first'), patiently).toBe('full')
      await sleep(runtime.timers, 500)
      const sendAll = (id: string) => Promise.all(names.map((name) => send(name, id)))
      expect(await sendAll('second')).toEqual(['stored', 'full', 'stored', 'duplicate', 'stored'])
      await query("alter table holdfast_queue_message add check (body <> 'refusing') not valid")
      expect(await sendAll('third')).toEqual([
        'stored',
        'full',
        'stored',
        'duplicate',
        'invalid-argument',
      ])
      expect(await store.stats('plain')).toMatchObject({ ready: 3 })
      expect(await store.stats('stale')).toMatchObject({ ready: 2 })
    })

    test('locked rows of one queue hold up neither sends nor acknowledgements of others', async () => {
      const { store } = await open(server.url)
      const names = ['before', 'locked', 'after']
      const send = (name: string, id: string) => store.publish(name, { id, key: name, body: name })
      for (const name of names) await send(name, 'first')
      const consumers = names.map((name) => consume(store, name, { settles: false }))
      await expect.poll(() => consumers.flatMap(({ ids }) => ids()), patiently).toHaveLength(3)
      const application = new pg.Client(server.url)
      await application.connect()
      onTestFinished(() => application.end())
      await application.query(
        "begin; select from holdfast_queue_key where key = 'locked' for update",
      )
      const sends = names.map((name) => codeOf(send(name, 'second')))
      const settled = consumers.map(({ messageSource, deliveries }) =>
        messageSource.settle(deliveries[0]?.receipt ?? '', { outcome: 'done' }),
      )
      expect(await Promise.all([sends[0], sends[2], settled[0], settled[2]])).toEqual([
        'stored',
        'stored',
        'settled',
        'settled',
      ])
      await application.query('commit')
      expect(await settled[1]).toBe('settled')
      expect(['stored', 'unavailable']).toContain(await sends[1])
    })
  })
}
