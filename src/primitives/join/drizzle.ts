/**
 * Statements in a transaction of Drizzle on Postgres, MySQL or SQLite.
 */
import type { PartStatement } from '../../ports/transaction.ts'
import { returnsRows, whole } from '../../runtime/sqlite/sqlite.ts'
import { numbered } from '../../runtime/text/sql-text.ts'
import { noTransaction, rowsOf, type StatementRunner } from './contract.ts'
import { mysql2Answer } from './mysql2.ts'

interface DrizzleTransaction {
  execute(query: object): Promise<unknown>
  all(query: object): unknown
  run(query: object): unknown
  readonly resultKind?: 'sync' | 'async'
}

const entityKind: unique symbol = Symbol.for('drizzle:entityKind')

/** The names that Drizzle gives to an object's classes; they survive minifying. Empty: it is not Drizzle's. */
export function kindsOfDrizzle(tx: unknown): readonly string[] {
  const kinds: string[] = []
  let made: unknown = Reflect.get(tx as object, 'constructor')
  while (typeof made === 'function') {
    const kind: unknown = Object.hasOwn(made, entityKind) && Reflect.get(made, entityKind)
    if (typeof kind === 'string') kinds.push(kind)
    made = Object.getPrototypeOf(made)
  }
  return kinds
}

export function drizzleRunner(tx: unknown, kinds: readonly string[]): StatementRunner {
  const drizzle = tx as DrizzleTransaction
  if (kinds.includes('PgTransaction')) {
    return {
      dialect: 'postgres',
      sync: false,
      async run({ text, values }) {
        const found = await drizzle.execute(queryOf({ text: numbered(text, '$'), values }))
        return postgresAnswer(found)
      },
    }
  }
  if (kinds.includes('MySqlTransaction')) {
    return {
      dialect: 'mysql',
      sync: false,
      async run(statement) {
        const [found] = (await drizzle.execute(queryOf(statement))) as readonly unknown[]
        return mysql2Answer(found)
      },
    }
  }
  if (kinds.includes('SQLiteTransaction')) return sqliteRunner(drizzle)
  throw noTransaction(`of Drizzle, but a ${kinds[0]}`)
}

/** pg gives an object, postgres.js a list with a count. */
function postgresAnswer(found: unknown): { rows: ReturnType<typeof rowsOf>; changed: number } {
  const { rows, rowCount, count } = found as {
    readonly rows?: unknown
    readonly rowCount?: number | null
    readonly count?: number
  }
  return { rows: rowsOf(rows ?? found), changed: rowCount ?? count ?? 0 }
}

function sqliteRunner(drizzle: DrizzleTransaction): StatementRunner {
  const ask = ({ text, values }: PartStatement): unknown => {
    const query = queryOf({ text, values: values.map(whole) })
    return returnsRows(text) ? drizzle.all(query) : drizzle.run(query)
  }
  const answer = (found: unknown) => {
    if (Array.isArray(found)) return { rows: rowsOf(found), changed: found.length }
    const { changes, rowsAffected } = (found ?? {}) as Readonly<Record<string, number | bigint>>
    return { rows: [], changed: Number(changes ?? rowsAffected ?? 0) }
  }
  const dialect = 'sqlite'
  if (drizzle.resultKind === 'sync') {
    return { dialect, sync: true, run: (statement) => answer(ask(statement)) }
  }
  return { dialect, sync: false, run: async (statement) => answer(await ask(statement)) }
}

/** Drizzle takes whatever has these methods for a query; `sql.raw` could carry no values. */
function queryOf({ text, values }: PartStatement): object {
  const query = {
    getSQL: () => query,
    toQuery: () => ({ sql: text, params: [...values], typings: [] }),
    shouldOmitSQLParens: () => true,
  }
  return query
}
