/**
 * Runs the plans of random statements on SQLite databases in memory, and compares them with one database. A rule of the analysis
 * that leaves out a row which matters gives a different answer here, also in combinations that no table lists.
 */
import { DatabaseSync } from 'node:sqlite'
import { describe, expect, it } from 'vitest'
import { createPlanner } from '../planner.ts'

/** The first column is the primary key, and `shopTables` has their foreign keys. */
const columns = {
  users: ['id'],
  orders: ['id', 'user_id', 'cents'],
  items: ['id', 'user_id', 'order_id', 'product_id'],
  pages: ['id', 'user_id', 'parent_id', 'link_id'],
  products: ['id'],
}
const keyOf = (table: string) => (table === 'users' ? 'id' : 'user_id')

/** Small numbers, so that unrelated columns often match. User 4 has no orders. */
const rows = {
  users: '(1), (2), (3), (4)',
  orders: '(1, 2, 1), (2, 1, 3), (3, 1, 3), (4, 3, 2), (5, 2, 4)',
  items: '(1, 3, 4, 1), (2, 2, 1, 1), (3, 1, 2, 2), (4, 1, 2, 4), (5, 2, 5, 2)',
  pages: '(1, 2, NULL, 3), (2, 2, 1, NULL), (3, 1, NULL, 1), (4, 1, 3, 2), (5, 4, NULL, NULL)',
  products: '(1), (2), (3), (4)',
}

/** @param keeps a condition on `key`, for the sharded rows that it has. */
function createDatabase(keeps = 'true'): DatabaseSync {
  const database = new DatabaseSync(':memory:')
  for (const [table, names] of Object.entries(columns)) {
    database.exec(`CREATE TABLE ${table} (${names}); INSERT INTO ${table} VALUES ${rows[table]}`)
    if (table !== 'products')
      database.exec(`DELETE FROM ${table} WHERE NOT (${keeps.replaceAll('key', keyOf(table))})`)
  }
  return database
}

type Alias = { readonly name: string; readonly columns: readonly string[] }

function createGenerator(seed: number) {
  let state = seed
  let aliasCount = 0
  function pick<Item>(...items: Item[]): Item {
    state = (state * 48_271) % 2_147_483_647
    return items[(state >> 4) % items.length]
  }
  const choose = <Result>(...makers: (() => Result)[]) => pick(...makers)()
  const number = () => pick(1, 2, 3, 4)
  /** The second column is usually the shard key. */
  const column = ({ name, columns }: Alias) =>
    `${name}.${pick(...columns, columns[1] ?? 'id', columns[1] ?? 'id')}`
  const anyColumn = (scope: Alias[]) => column(pick(...scope))

  function source(depth: number): Alias & { sql: string } {
    const table = pick('users', 'orders', 'orders', 'items', 'pages', 'pages', 'products')
    const alias = { name: `t${++aliasCount}`, columns: columns[table] }
    if (depth === 0 || pick(true, true, true, false))
      return { ...alias, sql: `${table} ${alias.name}` }
    const [one, other] = [column(alias), column(alias)]
    const from = `FROM ${table} ${alias.name} ${pick('', `WHERE ${condition([alias], 0)}`)}`
    const body = pick(
      `${one} AS id, ${other} AS k ${from}`,
      `DISTINCT ${one} AS id, ${other} AS k ${from}`,
      `${one} AS id, ${other} AS k ${from} ORDER BY 1, 2 LIMIT 2`,
      `count(*) AS id, ${other} AS k ${from} GROUP BY ${other}`,
      `count(*) AS id, max(${other}) AS k ${from}`,
      `rank() OVER (PARTITION BY ${one} ORDER BY ${alias.name}.id) AS id, ${other} AS k ${from}`,
    )
    return { name: alias.name, columns: ['id', 'k'], sql: `(SELECT ${body}) ${alias.name}` }
  }

  function subquery(scope: Alias[], depth: number): string {
    const inner = source(depth)
    const link = `${column(inner)} = ${anyColumn(scope)}`
    const filter = pick(
      link,
      link,
      `${link} AND ${condition([inner], depth)}`,
      condition([inner], depth),
    )
    const from = `FROM ${inner.sql} WHERE ${filter}`
    return pick(
      `${pick('', 'NOT ')}EXISTS (SELECT ${pick('1', '1', 'count(*)')} ${from})`,
      `${anyColumn(scope)} ${pick('', 'NOT ')}IN (SELECT ${column(inner)} ${pick(from, `FROM ${inner.sql}`)})`,
      `(SELECT count(*) ${from}) ${pick('=', '<')} 1`,
    )
  }

  function condition(scope: Alias[], depth: number): string {
    const simple = [
      () => `${anyColumn(scope)} = ${number()}`,
      () => `${anyColumn(scope)} = ${number()}`,
      () =>
        `${anyColumn(scope)} ${pick('IN', 'IN', 'NOT IN')} (${number()}, ${pick(number(), number(), 'NULL')})`,
      () => `${anyColumn(scope)} ${pick('=', '=', '<')} ${anyColumn(scope)}`,
      () => `${anyColumn(scope)} IS NULL`,
    ]
    if (depth === 0) return choose(...simple)
    const inner = () => condition(scope, depth - 1)
    return choose(
      ...simple.slice(1, 3),
      () => `(${inner()} AND ${inner()})`,
      () => `(${inner()} OR ${inner()})`,
      () => `NOT (${inner()})`,
      () => `${inner()} AND ${subquery(scope, depth - 1)}`,
      () => subquery(scope, depth - 1),
    )
  }

  function select(): string {
    const scope = [source(1)]
    let from = scope[0].sql
    for (let joins = pick(0, 1, 1, 2); joins > 0; joins--) {
      const next = source(1)
      const link = `${column(next)} = ${anyColumn(scope)}`
      scope.push(next)
      const on = pick(link, link, `${link} AND ${condition(scope, 0)}`)
      from += ` ${pick('JOIN', 'JOIN', 'LEFT JOIN', 'LEFT JOIN', 'RIGHT JOIN', 'FULL JOIN')} ${next.sql} ON ${on}`
    }
    const output = anyColumn(scope)
    const rest = `FROM ${from} WHERE ${pick('true', condition(scope, 1), condition(scope, 2))}`
    return pick(
      ...Array(3).fill(`SELECT ${scope.map(({ name }) => `${name}.id`)} ${rest}`),
      `SELECT DISTINCT ${output} ${rest}`,
      `SELECT ${output}, count(*) ${rest} GROUP BY ${output}`,
    )
  }

  function write(): string {
    const table = pick('orders', 'items', 'pages')
    const scope = [{ name: table, columns: columns[table] }]
    const where = `WHERE ${pick('', `user_id IN (${number()}, ${number()}) AND `)}${condition(scope, 2)}`
    return pick(`DELETE FROM ${table} ${where}`, `UPDATE ${table} SET id = id + 10 ${where}`)
  }
  return { select, write }
}

function answerOf(database: DatabaseSync, sql: string): string[] {
  const statement = database.prepare(sql)
  statement.setReturnArrays(true)
  return statement.all().map((row) => JSON.stringify(row))
}

/** The rows of the sharded tables after the statements, which are then undone. */
function effectOf(database: DatabaseSync, statements: readonly string[]): string[] {
  database.exec(`BEGIN; ${statements.join('; ')}`)
  const tables = ['orders', 'items', 'pages'].flatMap((table) =>
    answerOf(database, `SELECT '${table}', * FROM ${table}`),
  )
  database.exec('ROLLBACK')
  return tables
}

describe('plans of random statements', async () => {
  const explain = await createPlanner('postgres')
  const whole = createDatabase()
  const shards = { a: createDatabase('key % 2 = 0'), b: createDatabase('key % 2 = 1') }
  const subsets = new Map<string, DatabaseSync>()
  /** A database with only these keys, because any other can be elsewhere after a resharding. */
  function withOnly(keys: string[]): DatabaseSync {
    const list = keys.toSorted().join()
    if (!subsets.has(list)) subsets.set(list, createDatabase(`key IN (${list})`))
    return subsets.get(list)
  }
  function planOf(sql: string) {
    try {
      return explain(sql, [], { acrossShards: 'atomic' })
    } catch (error) {
      if (error.outcome !== 'invalid') throw new Error(sql, { cause: error })
      return undefined
    }
  }

  it('reads every row that matters, and concatenates only what is complete in each database', () => {
    const { select } = createGenerator(1)
    const checked = { confined: 0, concatenated: 0 }
    for (let count = 0; count < 800; count++) {
      const sql = select()
      const plan = planOf(sql)
      if (plan === undefined) continue
      const expected = answerOf(whole, sql).sort()
      if (plan.keys !== 'all') {
        checked.confined += 1
        expect(answerOf(withOnly(plan.keys), sql).sort(), sql).toEqual(expected)
      }
      const [first, second] = plan.steps
      if (!second?.description.startsWith('Concatenates') || first.kind !== 'run') continue
      checked.concatenated += 1
      const parts = first.statements.flatMap((one) => answerOf(shards[one.database], one.sql))
      expect(parts.sort(), sql).toEqual(expected)
    }
    expect(Math.min(checked.confined, checked.concatenated)).toBeGreaterThan(50)
  })

  it('changes the rows that one database would change', () => {
    const { write } = createGenerator(2)
    let checked = 0
    for (let count = 0; count < 200; count++) {
      const sql = write()
      const plan = planOf(sql)
      if (plan === undefined || plan.keys === 'unknown') continue
      checked += 1
      const { statements } = plan.steps.at(-1)
      const parts = Object.entries(shards).flatMap(([name, database]) =>
        effectOf(
          database,
          statements.filter((one) => one.database === name).map((one) => one.sql),
        ),
      )
      expect(parts.sort(), sql).toEqual(effectOf(whole, [sql]).sort())
    }
    expect(checked).toBeGreaterThan(50)
  })
})
