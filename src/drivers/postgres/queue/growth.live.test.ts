/** Flat cost of queues in Postgres: the server counts the rows that one delivery reads while many messages wait. */
import { Client } from 'pg'
import { describe, expect, it } from 'vitest'
import { engineSuiteWith, postgresServer } from '../../../testing/engines/index.ts'
import { queueTables } from './functions.ts'
import { beginStatement } from './statements.ts'

const rowsRead = `select (seq_tup_read + idx_tup_fetch)::int as rows from pg_stat_xact_user_tables
  where relname = 'holdfast_queue_message'`

engineSuiteWith(describe, { controlled: true })('postgres', 'a long queue in Postgres', () => {
  it.each([
    ['ready', 0],
    ['delayed', 3_600_000],
  ])('reads a few of 60,000 %s messages, before it has statistics', async (_, delayMs) => {
    await using server = await postgresServer({ settings: { autovacuum: 'off' } })
    const client = new Client(server.url)
    await client.connect()
    await client.query(queueTables)
    const messages = Array.from({ length: 60_001 }, (_, n) => {
      return { n, i: `${n}`, b: 'x'.repeat(200), t: 0, d: n === 0 ? 0 : delayMs, u: false }
    })
    await client.query('select holdfast_queue_publish(1, $1)', [JSON.stringify(messages)])
    const [{ id }] = (await client.query(beginStatement, [1, '', 60_000])).rows
    await client.query('begin')
    const exchange = "select id from holdfast_queue_exchange(1, $1, 60000, 64, 0, '{}', null, null)"
    const delivered = (await client.query(exchange, [id])).rows
    const [{ rows }] = (await client.query(rowsRead)).rows
    await client.end()
    expect(delivered).toContainEqual({ id: '0' })
    expect(rows).toBeLessThan(500)
  })
})
