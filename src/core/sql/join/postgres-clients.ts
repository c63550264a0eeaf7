/**
 * Statements in a client of pg and in a transaction of postgres.js.
 */
import type { PartValue } from '../../ports/transaction.ts'
import { isWatched } from '../../runtime/lifecycle/refusal-markers.ts'
import { numberPlaceholders } from '../../runtime/text/sql-text.ts'
import { withOpenCheck } from './open-check.ts'
import { type AsyncRunner, hasMethods, noTransactionError, type Run, rowsOf } from './runner.ts'

interface PgClient {
  query(
    text: string,
    values?: readonly PartValue[],
  ): Promise<{ rows: unknown; rowCount: number | null }>
}

export function isPg(tx: unknown): tx is PgClient {
  return hasMethods(tx, 'query') && (hasMethods(tx, 'escapeLiteral') || 'totalCount' in tx)
}

export function pgRunner(client: PgClient): AsyncRunner {
  if ('totalCount' in client) throw noTransactionError('a pool of pg')
  const run: Run = async ({ text, values }) => {
    const { rows, rowCount } = await client.query(numberPlaceholders(text, '$'), values)
    return { rows: rowsOf(rows), changed: rowCount ?? 0 }
  }
  const dialect = 'postgres'
  if (isOpenInPg(client)) return { dialect, sync: false, run }
  // A BEGIN or ROLLBACK may be in flight, or this version of pg does not report its transaction status.
  const notOpen = () => noTransactionError('a client of pg on which no transaction is open')
  // The versions that report the status have deprecated queueing.
  const keepsOrder = !hasMethods(client, 'getTransactionStatus')
  return { dialect, sync: false, run: withOpenCheck({ dialect, run, notOpen, keepsOrder }) }
}

/**
 * Whether the client is known, without a query, to be in a transaction. From 8.17 pg reports `T` in a transaction and `E` in a
 * failed one.
 */
export function isOpenInPg(client: unknown): boolean {
  if (isWatched(client)) return true
  if (!hasMethods(client, 'getTransactionStatus')) return false
  return ['T', 'E'].includes(String(client.getTransactionStatus())) && !isEnding(client)
}

/** The status is that of the last answer, so it does not show a ROLLBACK that is in flight or queued. */
function isEnding(client: object): boolean {
  const { readyForQuery, _activeQuery, _sentQueryQueue = [], _queryQueue = [] } = Object(client)
  if (readyForQuery === true) return false
  return [_activeQuery, ..._sentQueryQueue, ..._queryQueue].some((query) =>
    /^\s*(?:rollback|abort|commit|end)\b/i.test(query?.text ?? ''),
  )
}

interface PostgresJsTransaction {
  unsafe(
    text: string,
    values: readonly PartValue[],
    options: { readonly prepare: boolean },
  ): PromiseLike<readonly unknown[] & { readonly count?: number }>
}

export function isPostgresJs(tx: unknown): tx is PostgresJsTransaction {
  return typeof tx === 'function' && hasMethods(tx, 'unsafe')
}

export function postgresJsRunner(sql: PostgresJsTransaction): AsyncRunner {
  // A connection of `reserve()` can be released, and its owner begins and commits by hand.
  if (!hasMethods(sql, 'savepoint') && !hasMethods(sql, 'release')) {
    throw noTransactionError('a pool of postgres.js')
  }
  const run: Run = async ({ text, values }) => {
    // It takes a bigint only for columns whose type it was told.
    const parameters = values.map((value) => (typeof value === 'bigint' ? String(value) : value))
    const result = await sql.unsafe(numberPlaceholders(text, '$'), parameters, { prepare: true })
    return { rows: rowsOf([...result]), changed: result.count ?? 0 }
  }
  const dialect = 'postgres'
  const notOpen = () =>
    noTransactionError('a connection of postgres.js on which no transaction is open')
  return { dialect, sync: false, run: withOpenCheck({ dialect, run, notOpen, keepsOrder: true }) }
}
