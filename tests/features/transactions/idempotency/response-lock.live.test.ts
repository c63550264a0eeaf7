import mysql from 'mysql2/promise'
import { describe, expect, test } from 'vitest'
import { mariadb } from '../../../../src/api/drivers/mariadb.ts'
import { migrate } from '../../../../src/api/migrations.ts'
import { engineSuiteWith, mariadbServer } from '../../../../src/api/testing/engines.ts'
import { idempotency } from '../../../../src/api/transactions.ts'
import { holdfast } from '../../../../src/index.ts'

engineSuiteWith(describe, { controlled: true })('mariadb', 'keep(tx) on MariaDB', () => {
  test('finds an earlier answer while a deletion waits for its row', async () => {
    await using server = await mariadbServer()
    const pool = mysql.createPool(server.url)
    const driver = mariadb(pool)
    await migrate(driver, { tables: ['idempotency'] })
    const node = holdfast({ namespace: 'shop', otherwise: driver, observe: [] })
    const refunds = idempotency(node, 'refund', { ttlMs: 30_000 })
    // An attempt looks for an answer before its work, so the earlier one must commit after that.
    let commitFirst = async (): Promise<unknown> => undefined
    const timedOut = refunds.run('r-1', {}, (attempt) => {
      commitFirst = () => driver.transaction((tx) => attempt.keep(tx, 'first'))
      throw new Error('gave up before the commit')
    })
    await expect(timedOut).rejects.toThrow('gave up')

    let deleting: Promise<unknown> | undefined
    const waiters = async () =>
      (await pool.query("SHOW GLOBAL STATUS LIKE 'Innodb_row_lock_current_waits'"))[0][0].Value
    const result = await refunds.run('r-1', {}, async (attempt) => {
      await commitFirst()
      return driver.transaction((tx) => {
        async function query(statement, values) {
          if (/FROM holdfast_answer/.test(statement.sql ?? statement)) {
            deleting = pool.query('DELETE FROM holdfast_answer WHERE length(answer) = 0')
            await expect.poll(waiters).not.toBe('0')
          }
          return tx.query(statement, values)
        }
        const paused = new Proxy(tx, { get: (own, name) => (name === 'query' ? query : own[name]) })
        return attempt.keep(paused, 'second')
      })
    })
    expect(result.response).toBe('first')
    expect((await deleting)[0].affectedRows).toBe(0)
    await node.stop()
    await pool.end()
  })
})
