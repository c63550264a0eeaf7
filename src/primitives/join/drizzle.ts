/**
 * Statements in a transaction of Drizzle on Postgres, MySQL or SQLite.
 */
import type { PartStatement } from '../../ports/transaction.ts'
import { isInTransaction, returnsRows, whole } from '../../runtime/sqlite/sqlite.ts'
import { numbered } from '../../runtime/text/sql-text.ts'
import {
  endedTransaction,
  noTransaction,
  type Run,
  rowsOf,
  type StatementRunner,
} from './contract.ts'
import { isMysql2, mysql2Answer, mysql2Runner } from './mysql2.ts'
import { checkedRun } from './open-check.ts'
import { isOpenInPg } from './postgres-clients.ts'
import { isSyncSqlite } from './sync-sqlite.ts'

interface DrizzleTransaction {
  execute(query: object): Promise<unknown>
  all(query: object): unknown
  run(query: object): unknown
  readonly resultKind?: 'sync' | 'async'
  readonly session?: { readonly client?: object }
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
  const client = drizzle.session?.client
  if (kinds.includes('PgTransaction')) {
    const run: Run = async ({ text, values }) =>
      postgresAnswer(await drizzle.execute(queryOf({ text: numbered(text, '$'), values })))
    const dialect = 'postgres'
    if (isOpenInPg(client)) return { dialect, sync: false, run }
    const notOpen = () => endedTransaction('Drizzle')
    return { dialect, sync: false, run: checkedRun({ dialect, run, notOpen, keepsOrder: true }) }
  }
  if (kinds.includes('MySqlTransaction')) {
    if (isMysql2(client)) return mysql2Runner(client)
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
  const client = drizzle.session?.client
  if (drizzle.resultKind === 'sync') {
    if (isSyncSqlite(client) && isInTransaction(client) === false) throw endedTransaction('Drizzle')
    return { dialect, sync: true, run: (statement) => answer(ask(statement)) }
  }
  return { dialect, sync: false, run: async (statement) => answer(await ask(statement)) }
}

/** Drizzle accepts any object with these methods as a query. `sql.raw` cannot carry values. */
function queryOf({ text, values }: PartStatement): object {
  const query = {
    getSQL: () => query,
    toQuery: () => ({ sql: text, params: [...values], typings: [] }),
    shouldOmitSQLParens: () => true,
  }
  return query
}
