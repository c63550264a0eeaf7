/** The server decides which statements commit: no work that fails may leave a row behind. */
import { createPool } from 'mysql2/promise'
import { describe, expect, it } from 'vitest'
import { mariadb } from '../../../../src/api/drivers/mariadb.ts'
import { mysql } from '../../../../src/api/drivers/mysql.ts'
import { engineSuiteWith, mariadbServer, mysqlServer } from '../../../../src/api/testing/engines.ts'
import { transaction } from '../../../../src/api/transactions.ts'
import { holdfast, refuse } from '../../../../src/index.ts'

const committing = [
  'OPTIMIZE TABLES other',
  'ANALYZE LOCAL TABLES other',
  'CHECK VIEW other',
  'REPAIR TABLES other',
  'CACHE INDEX other IN default',
  'LOAD INDEX INTO CACHE other',
  "SET PASSWORD FOR nobody = 'x'",
  'SET DEFAULT ROLE NONE',
  'SET autocommit := 1',
  "SET @a = 1, SESSION `autocommit` = 'ON'",
  'SET @@local.autocommit = 0 + 1',
  'SET autocommit = DEFAULT',
  'SET STATEMENT lock_wait_timeout = 5 FOR TRUNCATE other',
  'RESET QUERY CACHE',
  'STOP REPLICA',
  'BACKUP STAGE END',
]
const harmless = [
  "SET autocommit = 'OFF', @autocommit = 1",
  'SET @on = @@autocommit = 1, @password = 1',
  'SET ROLE NONE',
  'UNLOCK TABLES',
  'CHECKSUM TABLE other',
  'CREATE  TEMPORARY TABLE scratch (id INT PRIMARY KEY)',
  'DROP TEMPORARY TABLE IF EXISTS scratch',
]
const engines = [
  ['mariadb', mariadbServer, mariadb],
  ['mysql', mysqlServer, mysql],
] as const

for (const [engine, start, driver] of engines) {
  engineSuiteWith(describe)(engine, `implicit commits on ${engine}`, () => {
    it('are refused, or have an unknown outcome if they are hidden', async () => {
      await using server = await start()
      const pool = createPool(server.url)
      for (const table of ['item', 'other'])
        await pool.query(`CREATE TABLE ${table} (id INT PRIMARY KEY)`)
      await pool.query('CREATE PROCEDURE clean() TRUNCATE other')
      const node = holdfast({ namespace: 'shop', observe: [] })
      const runner = transaction(node, 'work', {
        database: driver(pool),
        isolation: 'read committed',
      })
      async function check(sql: string, outcome: string, rows: number): Promise<void> {
        const error = await runner
          .run(async (tx) => {
            await tx.query('INSERT INTO item VALUES (1)')
            await tx.query(sql)
            return refuse('no')
          })
          .catch((cause) => cause)
        const [{ affectedRows }] = await pool.query('DELETE FROM item')
        expect.soft([error.outcome, affectedRows], `${sql}: ${error}`).toEqual([outcome, rows])
      }
      for (const sql of committing) await check(sql, 'invalid', 0)
      for (const sql of harmless) await check(sql, 'not-applied', 0)
      await check('CALL clean()', 'unknown', 1)
      if (engine === 'mariadb') {
        await check('SET STATEMENT lock_wait_timeout = 5 FOR SELECT 1 FOR UPDATE', 'not-applied', 0)
        await check('SET STATEMENT lock_wait_timeout = 5 FOR COMMIT', 'not-applied', 0)
        await check('IF 1 THEN TRUNCATE other; END IF', 'unknown', 1)
      }
      await node.stop()
      await pool.end()
    })
  })
}
