/** MariaDB's catalog omits a table that DDL has locked, if the reading session holds any lock. */
import { setTimeout } from 'node:timers/promises'
import { createPool, type Pool } from 'mysql2/promise'
import { afterAll, beforeAll, describe, expect, onTestFinished, test } from 'vitest'
import { tableChanges } from '../../../src/api/data.ts'
import { mariadb } from '../../../src/api/drivers/mariadb.ts'
import { engineSuiteWith, mariadbServer } from '../../../src/api/testing/engines.ts'
import { join } from '../../../src/core/sql/join/join.ts'
import { mysqlSession } from '../../../src/drivers/mysql-family/database.ts'
import { dialects } from '../../../src/features/sharding/database/dialects.ts'
import { sqlClients } from '../../../src/features/sharding/sql/pool/clients.ts'
import { holdfast } from '../../../src/index.ts'

const text = `SELECT column_name AS name FROM information_schema.columns WHERE table_schema = DATABASE() AND table_name = 'item'`

engineSuiteWith(describe, { controlled: true })('mariadb', 'a table that DDL has locked', () => {
  let server: Awaited<ReturnType<typeof mariadbServer>>
  let pool: Pool
  beforeAll(async () => {
    server = await mariadbServer()
    pool = createPool(server.url)
    for (const table of ['item', 'other', 'used'])
      await pool.query(`CREATE TABLE ${table} (id INT PRIMARY KEY)`)
  })
  afterAll(async () => {
    await pool?.end()
    await server?.stop()
  })

  async function sessionThatRead(table) {
    const session = await mysqlSession(pool)
    onTestFinished(() => session.release(false))
    await session.ask('BEGIN')
    await session.ask(`SELECT * FROM ${table}`)
    return session
  }

  /** The rename locks `item`, and waits for `used`. @returns a function that cancels it. */
  async function lockItem() {
    await sessionThatRead('used')
    const renamed = pool.query('RENAME TABLE item TO item2, used TO used2').catch(() => {})
    const waiting = async () =>
      (await pool.query('SHOW PROCESSLIST'))[0].find(({ State }) => /metadata lock/.test(State))
    await expect.poll(waiting, { timeout: 30_000 }).toBeDefined()
    const { Id } = await waiting()
    return () => pool.query(`KILL QUERY ${Id}`).then(() => renamed)
  }

  async function whileLocked(read) {
    const cancel = await lockItem()
    const [result] = await Promise.allSettled([read(), setTimeout(500).then(cancel)])
    return result.status === 'fulfilled' ? result.value : Promise.reject(result.reason)
  }

  test.each(
    Object.entries({
      'a session': ({ ask }) => ask(text),
      'a joined transaction': ({ tx }) =>
        join(tx, function* () {
          return (yield { text, values: [] }).rows
        }),
      'a shard': async ({ tx }) => (await dialects.mysql.run(tx, { text, values: [] })).rows,
      'the pool of shards': async ({ tx }) =>
        (await sqlClients.mysql.send(tx, { text, values: [], readsCatalog: true }))[0],
    }),
  )('is found through %s', async (_, read) => {
    const session = await sessionThatRead('other')
    expect(await whileLocked(() => read(session))).toEqual([{ name: 'id' }])
  })

  test('can be followed by a process that starts meanwhile', async () => {
    function follow() {
      const node = holdfast({
        namespace: 'shop',
        otherwise: mariadb(server.url),
        singleton: false,
        observe: [],
      })
      onTestFinished(() => node.stop())
      const seen = []
      const changes = tableChanges(node, 'items', { table: 'item', key: 'id' })
      changes.group('test').consume((change) => void seen.push(change))
      return { node, seen }
    }
    const first = follow()
    await first.node.start()
    await first.node.stop()
    const { node, seen } = follow()
    await whileLocked(() => node.start())
    await pool.query('INSERT INTO item VALUES (7)')
    await expect.poll(() => seen.at(-1), { timeout: 30_000 }).toMatchObject({ key: '7' })
  })

  test('is not reported as missing if the lock stays', { timeout: 60_000 }, async () => {
    const { ask } = await sessionThatRead('other')
    const cancel = await lockItem()
    await expect(ask(text).finally(cancel)).rejects.toMatchObject({
      code: 'busy',
      outcome: 'not-applied',
      message: expect.stringContaining("'item'"),
    })
  })
})
