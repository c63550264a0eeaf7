/** Calls in a transaction whose snapshot is older than the rows that they lock, with `innodb_snapshot_isolation`. */
import { createConnection } from 'mysql2/promise'
import { afterAll, beforeAll, describe, expect, test } from 'vitest'
import { mariadb } from '../../../../src/api/drivers/mariadb.ts'
import { job } from '../../../../src/api/jobs.ts'
import { engineSuiteWith, mariadbServer } from '../../../../src/api/testing/engines.ts'
import { join } from '../../../../src/core/sql/join/join.ts'
import { sqlTransaction } from '../../../../src/core/sql/join/sql-transaction.ts'
import { gaplessSequence } from '../../../../src/features/coordination/ids/gapless-sequence.ts'
import { fence, fenceTables } from '../../../../src/features/coordination/lock/fence.ts'
import { inbox } from '../../../../src/features/messaging/inbox/inbox.ts'
import { compareAndSet } from '../../../../src/features/transactions/compare-and-set/compare-and-set.ts'
import { commutativeUpdate } from '../../../../src/features/transactions/countermeasures/commutative-update.ts'
import { acquireSemanticLock } from '../../../../src/features/transactions/countermeasures/semantic-lock.ts'
import { holdfast } from '../../../../src/index.ts'

async function setUp() {
  const server = await mariadbServer()
  const node = holdfast({ namespace: 'shop', otherwise: mariadb(server.url) })
  const parts = {
    mail: job(node, 'mail'),
    seen: inbox(node, 'seen'),
    numbers: gaplessSequence(node, 'numbers'),
  }
  await node.start()
  await parts.mail.stats()
  const [early, late] = [await createConnection(server.url), await createConnection(server.url)]
  await early.query(
    'create table item (id int primary key, stock int default 0, version int default 1, locked_by text)',
  )
  await early.query('insert into item (id) select seq from seq_0_to_99')
  for (const text of fenceTables.mysql) await early.query(text)
  return { server, node, early, late, ...parts }
}

engineSuiteWith(describe, { controlled: true })('mariadb', 'a stale snapshot', () => {
  let app: Awaited<ReturnType<typeof setUp>>
  let rows = 0
  beforeAll(async () => {
    app = await setUp()
  })
  afterAll(async () => {
    await Promise.all([app.early.end(), app.late.end(), app.node.stop()])
    await app.server.stop()
  })

  /** As Prisma and Sequelize send their statements. */
  const prepared = (connection) =>
    sqlTransaction({
      dialect: 'mysql',
      async query(text, values) {
        const [result] = await connection.execute(text, values)
        return { rows: result, rowCount: result.affectedRows }
      },
    })
  const same = (first) => first
  const joined = ({ id }) => ({ id, isNew: false })
  const calls = {
    debounce: [
      (tx, id) => app.mail.beginIn(tx, 1, { debounce: { key: `${id}`, delayMs: 600_000 } }),
      joined,
    ],
    unique: [(tx, id) => app.mail.beginIn(tx, 1, { unique: { key: `${id}` } }), joined],
    id: [(tx, id) => app.mail.beginIn(tx, 1, { id: `${id}` }), joined],
    fence: [(tx, id) => fence(tx, { space: 'shop', name: 'a', token: BigInt(id) }), same],
    inbox: [(tx, id) => app.seen.first(tx, `${id}`), () => false],
    sequence: [async (tx) => Number(await app.numbers.next(tx)), (first) => first + 1],
    counter: [(tx, id) => commutativeUpdate(tx, 'item', { id, column: 'stock', by: 1 }), same],
    version: [(tx, id) => compareAndSet(tx, 'item', { id, version: 1 }, { stock: 1 }), () => {}],
    'semantic lock': [(tx, id) => acquireSemanticLock(tx, 'item', { id, holder: 'a' }), same],
  }

  test.each(Object.keys(calls))(
    'does not fail a call, and still guards the caller: %s',
    async (name) => {
      const [call, expected] = calls[name]
      const { early, late } = app
      for (const level of ['repeatable read', 'serializable']) {
        for (const tx of [late, prepared(late)]) {
          const id = ++rows
          await late.query(`set transaction isolation level ${level}`)
          await late.query('start transaction with consistent snapshot')
          await early.query('begin')
          const first = await call(early, id)
          await early.query('update item set stock = stock + 1 where id = 0')
          await early.query('commit')
          try {
            expect(await call(tx, id)).toEqual(expected(first))
            const ownWrite = join(tx, function* () {
              yield { text: 'update item set stock = 0 where id = 0', values: [] }
            })
            await expect(ownWrite).rejects.toMatchObject({ errno: 1020 })
          } finally {
            await late.query('rollback')
          }
        }
      }
    },
  )

  test('the setting is restored after an error', async () => {
    await app.late.query('start transaction read only')
    await expect(app.mail.beginIn(app.late, 1)).rejects.toThrow()
    await app.late.query('rollback')
    const [result] = await app.late.query(
      'select @@innodb_snapshot_isolation as isolated, @@collation_database as rules',
    )
    expect(result).toEqual([{ isolated: 1, rules: 'utf8mb4_uca1400_ai_ci' }])
  })

  test.each([0, 1])('a session keeps its setting although the global one is %i', async (value) => {
    const { late } = app
    await late.query(
      `set global innodb_snapshot_isolation = ${value}, session innodb_snapshot_isolation = ${1 - value}`,
    )
    for (const tx of [late, prepared(late), prepared(late)]) {
      await late.query('begin')
      expect(await app.seen.first(tx, 'own')).toBe(true)
      expect(await app.mail.beginIn(tx, 1)).toMatchObject({ isNew: true })
      await late.query('rollback')
      expect((await late.query('select @@innodb_snapshot_isolation as own'))[0]).toEqual([
        { own: 1 - value },
      ])
    }
  })

  // Last, because the process remembers it.
  test('a server without the setting refuses only the first statement, which is sent again', async () => {
    let refusals = 0
    const tx = sqlTransaction({
      dialect: 'mysql',
      async query(text, values) {
        const sql = text.replace('innodb_snapshot_isolation', 'no_such_setting')
        const [result] = await app.late.query(sql, values).catch((error) => {
          refusals += 1
          throw error
        })
        return { rowCount: result.affectedRows }
      },
    })
    await app.late.query('begin')
    const results = [await app.seen.first(tx, 'old'), await app.seen.first(tx, 'old')]
    await app.late.query('rollback')
    expect([results, refusals]).toEqual([[true, false], 1])
  })
})
