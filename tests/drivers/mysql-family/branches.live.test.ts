/** Another connection can end a prepared branch as soon as its own begins to close. */
import { type Connection, createConnection, createPool, type Pool } from 'mysql2/promise'
import { afterAll, beforeAll, describe, expect, onTestFinished, test } from 'vitest'
import { engineSuiteWith, mariadbServer, mysqlServer } from '../../../src/api/testing/engines.ts'
import { StoreBusyError } from '../../../src/core/errors/errors.ts'
import { nodeRuntime } from '../../../src/core/runtime/nodejs/node-runtime.ts'
import { mysqlBranches } from '../../../src/drivers/mysql-family/branches.ts'

for (const [engine, start] of Object.entries({ mariadb: mariadbServer, mysql: mysqlServer })) {
  engineSuiteWith(describe, { controlled: true })(engine, `a prepared branch on ${engine}`, () => {
    let server: Awaited<ReturnType<typeof start>>
    let root: Connection
    let pool: Pool
    let store: ReturnType<typeof mysqlBranches>
    const rowsOf = async (text, ...values) => (await root.query(text, values))[0]

    beforeAll(async () => {
      server = await start()
      root = await createConnection(server.url)
      await root.query('CREATE TABLE item (id VARCHAR(20) PRIMARY KEY)')
      pool = createPool(server.url)
      store = mysqlBranches(pool, nodeRuntime(), { migrate: true, product: 'MariaDB' })
    })
    afterAll(async () => {
      await Promise.all([root?.end(), pool?.end()])
      await server?.stop()
    })

    async function prepare(key, work) {
      const branch = await store.begin({ key, label: 'a' })
      onTestFinished(branch.abandon)
      await branch.tx.query('INSERT INTO item VALUES (?)', [key])
      await work(branch.tx)
      await branch.prepare()
      return branch
    }
    const stored = (key) => rowsOf('SELECT id FROM item WHERE id = ? FOR UPDATE NOWAIT', key)

    test.each([
      ['committed', 1],
      ['rolled-back', 0],
    ])('is %s while its connection closes', async (outcome, count) => {
      // MariaDB frees these after the named locks and before the transaction, which makes that gap last milliseconds.
      const branch = await prepare(`late-${outcome}`, async (tx) => {
        const text = `SELECT 1 FROM item WHERE id IN (${Array(100).fill("'a'")})`
        for (let at = 0; at < 1_000; at++) await tx.query(`PREPARE s${at} FROM ?`, [text])
      })
      branch.abandon()
      const finish = () =>
        store
          .finish({ key: `late-${outcome}`, label: 'a' }, outcome)
          .catch((error) => (error instanceof StoreBusyError ? finish() : Promise.reject(error)))
      expect(await finish()).toBe(outcome)
      expect(await stored(`late-${outcome}`)).toHaveLength(count)
    })
  })
}
