/** Statements that time out behind a lock on MySQL and MariaDB: killed on the server, with a bounded number of connections. */
import mysql2 from 'mysql2/promise'
import { describe, expect, onTestFinished, test } from 'vitest'
import { nodeRuntime } from '../../../src/api/runtime/nodejs.ts'
import { engineSuiteWith, mariadbServer, mysqlServer } from '../../../src/api/testing/engines.ts'
import { createMysqlConnection } from '../../../src/drivers/mysql-family/client.ts'

const engineSuite = engineSuiteWith(describe, { controlled: true })
const runtime = nodeRuntime()
const outcomeOf = (call: Promise<unknown>) =>
  call.then(
    () => 'applied',
    ({ outcome }) => outcome,
  )
const tables = [
  'create table if not exists t (id int primary key, n int)',
  `create procedure if not exists add_one(in_text longtext) modifies sql data sql security invoker
  begin
    declare exit handler for sqlexception begin rollback; resignal; end;
    set transaction isolation level read committed;
    start transaction;
    update t set n = n + 1;
    commit;
  end`,
]

for (const [engine, start] of [
  ['mariadb', mariadbServer],
  ['mysql', mysqlServer],
] as const) {
  engineSuite(engine, `statements that time out on ${engine}`, () => {
    test('are killed, delay no heartbeat, and never apply later', async () => {
      await using server = await start({ settings: { 'max-allowed-packet': '1M' } })
      const admin = await mysql2.createConnection(server.url)
      admin.on('error', () => {})
      const number = async (text: string) =>
        Number(((await admin.query({ sql: text, rowsAsArray: true }))[0] as unknown[][])[0]?.[0])
      const working = () =>
        number(
          "select count(*) from information_schema.processlist where command <> 'Sleep' and db is not null and id <> connection_id()",
        )
      async function connect(responseTimeoutMs: number) {
        const pool = mysql2.createPool({ uri: server.url, connectionLimit: 2 })
        const connection = createMysqlConnection(pool as never, {
          runtime,
          tables,
          responseTimeoutMs,
        })
        onTestFinished(() => connection.close().then(() => pool.end().catch(() => {})))
        await connection.query('select 1')
        return connection
      }
      const [brief, patient] = [await connect(2_000), await connect(600_000)]
      await admin.query('insert into t values (1, 0)')

      await expect(brief.call('add_one', ['€'.repeat(400_000)])).rejects.toMatchObject({
        code: 'invalid-argument',
        message: expect.stringContaining('raise max_allowed_packet'),
      })

      await admin.query('begin')
      await admin.query('select * from t for update')
      expect(await outcomeOf(brief.call('add_one', ['']))).toBe('not-applied')
      await admin.query('commit')

      await admin.query('lock tables t write')
      const read = outcomeOf(brief.query('select * from t'))
      const calls = Array.from({ length: 8 }, () => outcomeOf(brief.call('add_one', [''])))
      expect(await read).toBe('not-applied')
      expect(await Promise.all(calls)).not.toContain('applied')
      await expect.poll(working, { timeout: 15_000 }).toBe(0)

      const blocked = Array.from({ length: 20 }, (_, n) =>
        outcomeOf((n % 2 ? patient : patient.urgent).call('add_one', [''])),
      )
      expect(await patient.urgent.query('select 1 as n')).toEqual([{ n: 1 }])
      expect(await working()).toBeLessThanOrEqual(2 + 3 + 1)
      await patient.close()
      expect(await Promise.all(blocked)).not.toContain('applied')
      await expect.poll(working, { timeout: 15_000 }).toBe(0)

      await admin.query('unlock tables')
      await brief.call('add_one', [''])
      expect(await number('select n from t')).toBe(1)
    })
  })
}
