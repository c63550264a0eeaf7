/** Flat cost of queues in Postgres: the server counts the rows that one delivery reads while many messages wait. */
import { Client } from 'pg'
import { describe, expect, it } from 'vitest'
import { postgres } from '../../../../src/api/drivers/postgres.ts'
import { migrate } from '../../../../src/api/migrations.ts'
import { engineSuiteWith, postgresServer } from '../../../../src/api/testing/engines.ts'
import { schemaStatements } from '../../../../src/core/runtime/migrations/sql-statements.ts'
import {
  addConsumerStatement,
  isFullStatement,
} from '../../../../src/drivers/postgres/queue/statements.ts'
import { postgresStoreSchema } from '../../../../src/drivers/postgres/server/schema.ts'
import { installed } from '../store-sql.ts'

const rowsRead = `select (seq_tup_read + idx_tup_fetch)::int as rows from pg_stat_xact_user_tables
  where relname = 'holdfast_queue_message'`

async function withQueueTables(url) {
  const client = new Client(url)
  await client.connect()
  await client.query(schemaStatements(postgresStoreSchema, 'postgres').join(';'))
  return client
}

const insert = (client, count, { queue = 1, state = 'r', urgent = false } = {}) =>
  client.query(
    `insert into holdfast_queue_message (queue, state, urgent, since, id, body, published_ms)
    select $1, $2, $3, now(), n, 'x', 0 from generate_series(1, $4::int) as n`,
    [queue, state, urgent, count],
  )

engineSuiteWith(describe, { controlled: true })('postgres', 'a long queue in Postgres', () => {
  it.each([
    ['ready', 0],
    ['delayed', 3_600_000],
  ])('reads a few of 60,000 %s messages, before it has statistics', async (_, delayMs) => {
    await using server = await postgresServer({ settings: { autovacuum: 'off' } })
    const client = await withQueueTables(server.url)
    const messages = Array.from({ length: 60_001 }, (_, n) => {
      return { n, i: `${n}`, b: 'x'.repeat(200), t: 0, d: n === 0 ? 0 : delayMs, u: false }
    })
    await client.query(installed('select holdfast_queue_publish(1, $1)'), [
      JSON.stringify(messages),
    ])
    await client.query("insert into holdfast_queue (name) values ('long')")
    const [{ id }] = (await client.query(addConsumerStatement, [1, '', 60_000])).rows
    await client.query('begin')
    const exchange = installed(
      "select id from holdfast_queue_exchange(1, $1, 60000, 64, 0, '{}', null, null, '', 'long', null)",
    )
    const delivered = (await client.query(exchange, [id])).rows
    const [{ rows }] = (await client.query(rowsRead)).rows
    await client.end()
    expect(delivered).toContainEqual({ id: '0' })
    expect(rows).toBeLessThan(500)
  })

  it('checks the length exactly, and without a count while the limit is far', async () => {
    await using server = await postgresServer({ settings: { autovacuum: 'off' } })
    const client = await withQueueTables(server.url)
    const isFull = async (lengthMax) => {
      await client.query('update holdfast_queue set length_max = $1', [lengthMax])
      return (await client.query({ name: 'full', text: isFullStatement, values: [1] })).rows[0]
        .is_full
    }
    await client.query("insert into holdfast_queue (name) values ('long')")
    for (let call = 0; call < 10; call++) expect(await isFull(1)).toBe(false) // the plan is now cached
    await insert(client, 20_000, { queue: 2 })
    await insert(client, 3, { urgent: true })
    await insert(client, 2, { state: 'b' })
    expect([await isFull(4), await isFull(5), await isFull(6)]).toEqual([true, true, false])
    await insert(client, 10_000)
    expect([await isFull(10_005), await isFull(10_006)]).toEqual([true, false])
    for (const state of ['l', 'f', 'd']) await insert(client, 100, { state })
    await insert(client, 10_000)
    expect([await isFull(20_005), await isFull(20_006)]).toEqual([true, false])

    for (const statistics of ['select', 'analyze']) {
      await client.query(statistics)
      await client.query('begin')
      const before = (await client.query(rowsRead)).rows[0].rows
      expect(await isFull(1_000_000)).toBe(false)
      expect((await client.query(rowsRead)).rows[0].rows - before).toBeLessThan(50)
      await client.query('commit')
    }
    await client.end()
  })

  it('has autovacuum clear the front of the index after 1.5% of a long queue are handled', async () => {
    await using server = await postgresServer({ settings: { autovacuum_naptime: '1s' } })
    await migrate(postgres(server.url))
    const client = new Client(server.url)
    await client.connect()
    await insert(client, 100_000)
    await client.query('vacuum analyze holdfast_queue_message')
    await client.query(`update holdfast_queue_message set state = 'f' where row_id <= 1500`)
    await client.query('delete from holdfast_queue_message where row_id <= 1500')
    await client.query('create extension pageinspect')
    const entries = `select sum(live_items + dead_items)::int as count
      from generate_series(1, pg_relation_size('holdfast_queue_in_flight') / 8192 - 1) as page,
        bt_page_stats('holdfast_queue_in_flight', page) where type = 'l'`
    const count = async () => (await client.query(entries)).rows[0].count
    await expect.poll(count, { timeout: 40_000, interval: 500 }).toBe(0)
    await client.end()
  }, 90_000)
})
