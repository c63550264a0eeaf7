/** What is over leaves Postgres after a while, and nothing else does. */
import pg from 'pg'
import { describe, expect, it } from 'vitest'
import { nodeRuntime } from '../../../src/api/runtime/nodejs.ts'
import { engineSuiteWith, postgresServer } from '../../../src/api/testing/engines.ts'
import { createPostgresConnection } from '../../../src/drivers/postgres/client.ts'
import { sweepStatement } from '../../../src/drivers/postgres/record-statements.ts'
import { postgresRecords } from '../../../src/drivers/postgres/records.ts'
import { storeScript } from './store-sql.ts'

const engineSuite = engineSuiteWith(describe, { controlled: true })

engineSuite('postgres', 'the sweep of records in Postgres', () => {
  it('G-11: removes what has ended for an hour and ids that may be forgotten', async () => {
    const { timers } = nodeRuntime()
    await using server = await postgresServer()
    const pool = new pg.Pool({ connectionString: server.url })
    const connection = createPostgresConnection(pool, { timers })
    await connection.migrate(storeScript)
    const records = postgresRecords(connection, { namespace: 'test', timers })
    const creation = { space: 's', value: '1', expected: 'absent' } as const
    await records.put({ ...creation, key: 'kept' })
    await records.put({ ...creation, key: 'later', expiresInMs: 7_200_000 })
    await records.put({ ...creation, key: 'deleted', expiresInMs: 0 })
    await records.add('s', 'sum', { by: 1, id: 'short', retainMs: 60_000 })
    await records.add('s', 'sum', { by: 1, id: 'long', retainMs: 604_800_000 })
    await pool.query(`insert into holdfast_record (space, key, version, value, expires)
      select 's', n::text, 1, 'old', now() + interval '30 min' from generate_series(1, 1500) n`)

    const left = async () => {
      const { rows } = await pool.query(`select key from holdfast_record
        union all select id from holdfast_record_addition order by key`)
      return rows.map(({ key }) => key)
    }
    const age = (span: string) =>
      pool.query(`update holdfast_record set expires = expires - interval '${span}';
        update holdfast_record_addition set forget = forget - interval '${span}'`)
    const sweep = async () => (await connection.query<{ more: boolean }>(sweepStatement))[0]?.more

    await age('50 min')
    expect(await sweep()).toBe(false)
    expect(await left()).toHaveLength(1_500 + 5)
    await age('1 hour')
    expect([await sweep(), await sweep()]).toEqual([true, false])
    expect(await left()).toEqual(['kept', 'later', 'long', 'sum'])
    connection.close()
    await pool.end()
  })
})
