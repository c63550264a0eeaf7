/**
 * Statements in a transaction of Drizzle on Postgres, MySQL or SQLite.
 */
import { CapabilityMissingError } from '../../errors/errors.ts'
import type { PartStatement } from '../../ports/transaction.ts'
import { isInTransaction, toSqliteValue } from '../../runtime/sqlite/sqlite.ts'
import { numberPlaceholders, returnsRows } from '../../runtime/text/sql-text.ts'
import { isMysql2, mysql2Runner, toMysql2Result } from './mysql2.ts'
import { withOpenCheck } from './open-check.ts'
import { isOpenInPg } from './postgres-clients.ts'
import {
  endedTransactionError,
  noTransactionError,
  type Run,
  rowsOf,
  type StatementRunner,
} from './runner.ts'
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
export function drizzleKinds(tx: unknown): readonly string[] {
  const kinds: string[] = []
  let type: unknown = Reflect.get(tx as object, 'constructor')
  while (typeof type === 'function') {
    const kind: unknown = Object.hasOwn(type, entityKind) && Reflect.get(type, entityKind)
    if (typeof kind === 'string') kinds.push(kind)
    type = Object.getPrototypeOf(type)
  }
  return kinds
}

export function drizzleRunner(tx: unknown, kinds: readonly string[]): StatementRunner {
  const drizzle = tx as DrizzleTransaction
  const client = drizzle.session?.client
  // The second name is that of Drizzle 1.0, even for synchronous SQLite.
  const isTransactionOf = (prefix: string): boolean =>
    kinds.includes(`${prefix}Transaction`) || kinds.includes(`${prefix}AsyncTransaction`)
  if (isTransactionOf('Pg')) {
    const run: Run = async ({ text, values }) =>
      toPostgresResult(
        await drizzle.execute(toQuery({ text: numberPlaceholders(text, '$'), values })),
      )
    const dialect = 'postgres'
    if (isOpenInPg(client)) return { dialect, sync: false, run }
    const notOpen = () => endedTransactionError('Drizzle')
    return { dialect, sync: false, run: withOpenCheck({ dialect, run, notOpen, keepsOrder: true }) }
  }
  if (isTransactionOf('MySql')) {
    if (isMysql2(client)) return mysql2Runner(client)
    return {
      dialect: 'mysql',
      sync: false,
      async run(statement) {
        const result = (await drizzle.execute(toQuery(statement))) as readonly unknown[]
        if (!kinds.includes('BunMySqlTransaction')) return toMysql2Result(result[0])
        // Bun gives the rows themselves, with a count.
        return {
          rows: rowsOf(result),
          changed: result.length || Number(Object(result).affectedRows ?? 0),
        }
      },
    }
  }
  if (isTransactionOf('SQLite')) return sqliteRunner(drizzle)
  requirePromiseApi(kinds)
  throw noTransactionError(`of Drizzle, but a ${kinds[0]}`)
}

/** A query of Drizzle's Effect drivers does not run when it is awaited. */
export function requirePromiseApi(kinds: readonly string[]): void {
  if (!kinds.some((kind) => kind.includes('Effect'))) return
  throw new CapabilityMissingError(
    `${kinds[0]} of Drizzle returns effects; use a driver that returns promises, or wrap the transaction with sqlTransaction()`,
  )
}

/** pg gives an object, postgres.js a list with a count. */
function toPostgresResult(result: unknown): { rows: ReturnType<typeof rowsOf>; changed: number } {
  const { rows, rowCount, count } = result as {
    readonly rows?: unknown
    readonly rowCount?: number | null
    readonly count?: number
  }
  return { rows: rowsOf(rows ?? result), changed: rowCount ?? count ?? 0 }
}

function sqliteRunner(drizzle: DrizzleTransaction): StatementRunner {
  const execute = ({ text, values }: PartStatement): unknown => {
    const query = toQuery({ text, values: values.map(toSqliteValue) })
    return returnsRows(text, 'sqlite') ? drizzle.all(query) : drizzle.run(query)
  }
  const toResult = (result: unknown) => {
    if (Array.isArray(result)) return { rows: rowsOf(result), changed: result.length }
    const { changes, rowsAffected } = (result ?? {}) as Readonly<Record<string, number | bigint>>
    return { rows: [], changed: Number(changes ?? rowsAffected ?? 0) }
  }
  const dialect = 'sqlite'
  const client = drizzle.session?.client
  if (drizzle.resultKind === 'sync') {
    if (isSyncSqlite(client) && isInTransaction(client) === false)
      throw endedTransactionError('Drizzle')
    return { dialect, sync: true, run: (statement) => toResult(execute(statement)) }
  }
  return { dialect, sync: false, run: async (statement) => toResult(await execute(statement)) }
}

/** Drizzle accepts any object with these methods as a query. `sql.raw` cannot carry values. */
function toQuery({ text, values }: PartStatement): object {
  const query = {
    getSQL: () => query,
    toQuery: () => ({ sql: text, params: [...values], typings: [] }),
    shouldOmitSQLParens: () => true,
  }
  return query
}
