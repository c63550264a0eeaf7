/** Joined transactions in the synchronous clients. */
import { DatabaseSync } from 'node:sqlite'
import BetterSqlite from 'better-sqlite3'
import { drizzle } from 'drizzle-orm/better-sqlite3'
import { drizzle as drizzle1 } from 'drizzle-orm-1/better-sqlite3'
import { Kysely, SqliteDialect } from 'kysely'
import { describe, expect, it } from 'vitest'
import type { SyncTransaction, Transaction } from '../../../../src/core/ports/transaction.ts'
import { isMissingTable, join } from '../../../../src/core/sql/join/join.ts'
import { sqlTransaction } from '../../../../src/core/sql/join/sql-transaction.ts'
import { statementRunner } from '../../../../src/core/sql/join/statement-runner.ts'
import { sqlite } from '../../../../src/drivers/sqlite/driver.ts'
import { fence, fenceTables } from '../../../../src/features/coordination/lock/fence.ts'

interface Database extends SyncTransaction {
  exec(text: string): void
}

const builtIn = (): Database => new DatabaseSync(':memory:')
const better = (): Database => new BetterSqlite(':memory:')
const libraries = [
  ['node:sqlite', builtIn],
  ['better-sqlite3', better],
] as const

function withTables(database: Database): Database {
  for (const table of fenceTables.sqlite) database.exec(table)
  database.exec('create table noted (text)')
  return database
}

const fenced = (token: bigint) => ({ space: 'shop', name: 'invoice', token })

/** Writes that have the word, but not the clause. */
const withoutReturningClause = [
  "insert into noted values ('a returning customer')",
  'insert into noted /* returning nothing */ values (1)',
  'insert into noted values (1) -- returning nothing',
  'insert into noted select 1 as "a returning customer"',
]

describe.each(libraries)('join in %s', (_, open) => {
  it('tells the clause RETURNING from that word in a literal, comment or name', () => {
    const database = withTables(open())
    database.exec('begin')
    const run = (text: string) => statementRunner(database).run({ text, values: [] })
    for (const text of withoutReturningClause)
      expect(run(text), text).toEqual({ rows: [], changed: 1 })
    expect(run("insert into noted values ('it''s')returning*").rows).toEqual([{ text: "it's" }])
  })

  it('OB-1, LK-1: is synchronous, and commits and rolls back with the transaction', () => {
    const database = withTables(open())
    database.exec('begin immediate')
    expect(fence(database, fenced(7n))).toBeUndefined()
    database.exec('commit')
    database.exec('begin immediate')
    fence(database, fenced(9n))
    database.exec('rollback')
    database.exec('begin immediate')
    fence(database, fenced(8n))
    expect(() => fence(database, fenced(7n))).toThrow(
      'a newer holder of "invoice" has used this database',
    )
    database.exec('rollback')
  })

  it('a database without a transaction is refused, and a missing table is named', () => {
    const database = open()
    expect(() => fence(database, fenced(1n))).toThrow('no transaction is open')
    database.exec('begin')
    expect(() => fence(database, fenced(1n))).toThrow(
      'no such table: holdfast_fence; "npx holdfast tables sqlite"',
    )
    database.exec('rollback')
  })

  it('a wrapper that hides whether a transaction is open is refused', () => {
    const database = withTables(open())
    const wrapper = { prepare: (text) => database.prepare(text), exec() {} }
    expect(() => fence(wrapper, fenced(1n))).toThrow('no transaction is open')
    expect(() => sqlite(wrapper)).toThrow('neither inTransaction nor isTransaction')
  })

  it('whole numbers stay whole, and changes are counted', () => {
    const database = withTables(open())
    database.exec('begin')
    const result = join(database, function* () {
      const { changed } = yield { text: 'insert into noted values (?), (?)', values: [1, 'a'] }
      const { rows } = yield { text: 'select typeof(text) as type from noted', values: [] }
      return [changed, rows.map(({ type }) => type)]
    })
    expect(result).toEqual([2, ['integer', 'text']])
    database.exec('commit')
  })
})

describe('join over better-sqlite3', () => {
  it('in a transaction of Kysely', async () => {
    const database = withTables(better())
    const kysely = new Kysely({ dialect: new SqliteDialect({ database: database as never }) })
    await kysely.transaction().execute((tx) => fence(tx, fenced(7n)))
    const late = kysely.transaction().execute((tx) => fence(tx, fenced(6n)))
    await expect(late).rejects.toMatchObject({ code: 'lease-lost' })
    expect(() => fence(kysely, fenced(8n))).toThrow('not a transaction')
  })

  it.each([
    ['0.x', drizzle],
    ['1.0', drizzle1],
  ])('in a transaction of Drizzle %s, which is synchronous, too', (_, open) => {
    const drizzled = open({ client: withTables(better()) })
    const pass = (token: bigint) =>
      drizzled.transaction((tx) => void fence(tx as unknown as SyncTransaction, fenced(token)))
    pass(7n)
    expect(() => pass(6n)).toThrow('a newer holder')
    expect(() => fence(drizzled as never, fenced(8n))).toThrow('expected an open transaction')
  })
})

describe('a missing table in another language', () => {
  it.each([
    [{ code: '42P01' }, 'Relation »public.holdfast_fence« existiert nicht'],
    [{ errno: 1146 }, "Tabelle 'shop.holdfast_fence' existiert nicht"],
  ])('is recognised by %o', (fields, message) => {
    const error = (text) => Object.assign(new Error(text), fields)
    expect(isMissingTable(error(message))).toBe(true)
    expect(isMissingTable(new Error('Failed query', { cause: error(message) }))).toBe(true)
    expect(isMissingTable(error(message.replace('holdfast_fence', 'orders')))).toBe(false)
    expect(isMissingTable(new Error(message))).toBe(false)
  })
})

describe('sqlTransaction', () => {
  const hooked = (database, shape = (result) => result) =>
    sqlTransaction({
      dialect: 'sqlite',
      query(text, values, { returnsRows }) {
        const statement = database.prepare(text)
        if (returnsRows) return shape({ rows: statement.all(...values) })
        return shape({ rowCount: statement.run(...values).changes })
      },
    })

  it('joins an open transaction, and writes nothing outside one', async () => {
    const database = withTables(builtIn())
    await expect(fence(hooked(database), fenced(9n))).rejects.toThrow('no transaction is open')
    database.exec('begin')
    await fence(hooked(database), fenced(7n))
    await expect(fence(hooked(database), fenced(6n))).rejects.toMatchObject({ code: 'lease-lost' })
  })

  it.each([
    ['sqlite', "delete from noted where text = 'a returning customer'", false],
    ['sqlite', "delete from noted where text = '\\' returning text", true],
    ['mysql', "delete from noted where text = '\\' returning text'", false],
    ['mysql', 'delete from noted # returning text', false],
    ['postgres', 'create function f() returns void as $$ delete from noted returning 1 $$', false],
    ['postgres', "delete from noted where text #>> '{}' = 'a' returning text", true],
  ] as const)('finds RETURNING by the rules of %s: %s', async (dialect, text, expected) => {
    let told: boolean | undefined
    const tx = sqlTransaction({
      dialect,
      query(sent, _, { returnsRows }) {
        if (sent === 'BEGIN') throw new Error('cannot start a transaction within a transaction')
        if (sent === text) told = returnsRows
        return { rows: [], rowCount: 0 }
      },
    })
    const runner = statementRunner(tx)
    await runner.run({ text: 'select 1', values: [] })
    await runner.run({ text, values: [] })
    expect(told).toBe(expected)
  })

  it('refuses a result of another shape, which would pass for "no rows"', async () => {
    const database = withTables(builtIn())
    database.exec('begin')
    const bare = hooked(database, ({ rows }) => rows)
    await expect(fence(bare, fenced(7n))).rejects.toThrow('returned a list; expected { rows }')
    expect(() => sqlTransaction({ dialect: 'mssql', query() {} } as never)).toThrow('dialect')
    expect(() => sqlTransaction({ dialect: 'mysql' } as never)).toThrow('query')
  })
})

describe('join', () => {
  it('says what it expects when it is given anything else', () => {
    const strange = [
      undefined,
      null,
      0,
      Number.NaN,
      'tx',
      '__proto__',
      {},
      [],
      () => {},
      { query() {} },
    ]
    for (const value of strange) {
      expect(() => fence(value as unknown as Transaction, fenced(1n))).toThrow(
        'expected an open transaction of pg, postgres.js',
      )
    }
  })
})
