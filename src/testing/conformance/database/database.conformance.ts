/**
 * The contract of `DatabaseStore` as cases.
 */
import { InvalidArgumentError } from '../../../core/errors/errors.ts'
import type { DatabaseStore } from '../../../core/ports/database-store.ts'
import type { PartAnswer } from '../../../core/ports/transaction.ts'
import type { SqlValue } from '../../../core/runtime/sql.ts'
import { check, checkEqual, checkRejects } from '../assertions.ts'
import type { CaseContext, ConformanceCase } from '../conformance.ts'

export type DatabaseCase = ConformanceCase<DatabaseStore>

type Query = (text: string, ...values: SqlValue[]) => Promise<PartAnswer>

/** A table of its own for each case. */
async function withTable(
  { store, runtime }: CaseContext<DatabaseStore>,
  work: (query: Query, table: string) => Promise<void>,
): Promise<void> {
  const table = `holdfast_case_${runtime.random.id('table').replace(/\W/g, '').slice(0, 12)}`
  const runSql: Query = (text, ...values) => store.run({ text, values })
  const unicode = store.dialect === 'mysql' ? ' CHARACTER SET utf8mb4' : ''
  await runSql(`CREATE TABLE ${table} (id BIGINT PRIMARY KEY, text VARCHAR(100)${unicode})`)
  try {
    await work(runSql, table)
  } finally {
    await runSql(`DROP TABLE ${table}`)
  }
}

export const databaseCases: readonly DatabaseCase[] = [
  {
    name: 'what a statement has written is there for others when it resolves',
    shows: [],
    run: (fixture) =>
      withTable(fixture, async (query, table) => {
        const other = await fixture.another()
        const large = 2n ** 53n - 1n
        await query(
          `INSERT INTO ${table} (id, text) VALUES (?, ?), (?, ?)`,
          large,
          "it's a Tür ☂?",
          2,
          null,
        )
        const text = `SELECT id, text FROM ${table} WHERE id > ? ORDER BY id`
        const { rows } = await other.run({ text, values: [0] })
        const found = rows.map((row) => [Number(row.id), row.text])
        const expected = [
          [2, null],
          [Number(large), "it's a Tür ☂?"],
        ]
        checkEqual(found, expected, 'values come back as they were')
      }),
  },
  {
    name: 'a statement that is refused has changed nothing, and says so',
    shows: [],
    run: (fixture) =>
      withTable(fixture, async (query, table) => {
        await query(`INSERT INTO ${table} (id) VALUES (1)`)
        const twice = query(`INSERT INTO ${table} (id) VALUES (2), (1)`)
        await checkRejects(twice, InvalidArgumentError, 'a key that is there already')
        const absent = query('SELECT 1 FROM holdfast_case_absent')
        await checkRejects(absent, InvalidArgumentError, 'a table that is not there')
        checkEqual((await query(`SELECT id FROM ${table}`)).rows.length, 1, 'rows')
      }),
  },
  {
    name: 'changed rows are counted, where there is RETURNING by that',
    shows: [],
    run: (fixture) =>
      withTable(fixture, async (query, table) => {
        const returning = fixture.store.dialect === 'mysql' ? '' : ' RETURNING id'
        await query(`INSERT INTO ${table} (id) VALUES (1), (2), (3)`)
        const some = await query(`DELETE FROM ${table} WHERE id > ?${returning}`, 1)
        const none = await query(`DELETE FROM ${table} WHERE id > ?${returning}`, 1)
        checkEqual([some.changed, none.changed], [2, 0], 'deleted')
      }),
  },
  {
    name: 'who listens is woken, until it stops listening',
    shows: ['OB-6'],
    async run({ store, passMs, unique }) {
      const topic = unique('topic')
      let wakes = 0
      const unlisten = store.listen(topic, () => {
        wakes += 1
      })
      for (let tries = 0; wakes === 0 && tries < 100; tries++) {
        store.notify(topic)
        await passMs(20)
      }
      check(wakes > 0, 'a wake came')
      unlisten()
      await passMs(200)
      const before = wakes
      store.notify(topic)
      await passMs(200)
      checkEqual(wakes, before, 'wakes after the end')
    },
  },
]
