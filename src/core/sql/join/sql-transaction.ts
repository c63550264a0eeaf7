/**
 * The hook for any other client that can run SQL.
 */
import { InvalidArgumentError } from '../../errors/errors.ts'
import { requireFunction, requireObject, requireOneOf, shownType } from '../../options/arguments.ts'
import type {
  PartAnswer,
  PartStatement,
  SqlDialect,
  SqlTransaction,
} from '../../ports/transaction.ts'
import { bareStatement } from '../../runtime/text/snapshot-check.ts'
import { numberPlaceholders, returnsRows } from '../../runtime/text/sql-text.ts'
import { withOpenCheck } from './open-check.ts'
import { type AsyncRunner, noTransactionError, type Run, withoutBigint } from './runner.ts'

export interface SqlTransactionOptions {
  /** `mysql` is also for MariaDB. */
  readonly dialect: SqlDialect
  /**
   * Runs one statement on the connection of your transaction, and lets its errors through.
   * @param text has `$1`, `$2`, … on Postgres, and `?` elsewhere.
   * @param values strings, numbers, booleans and `null`. A `bigint` beyond 2^53 comes as a string.
   */
  query(
    text: string,
    values: (string | number | boolean | null)[],
    statement: { readonly returnsRows: boolean },
  ): SqlTransactionResult | PromiseLike<SqlTransactionResult>
}

/** The result of one statement. A result of `pg` has this shape. */
export interface SqlTransactionResult {
  /** One object for each row, by column name. Required if the statement returns rows. */
  readonly rows?: readonly unknown[] | undefined
  /** How many rows were inserted, updated or deleted. Required for these statements, unless they return rows. */
  readonly rowCount?: number | bigint | null | undefined
}

/**
 * Wraps the open transaction of any SQL client, so that an outbox, inbox, fence, idempotency key or participant can join
 * it. Before it writes, Holdfast asks the database whether a transaction is open.
 *
 * @example
 * const joined = sqlTransaction({ dialect: 'postgres', query: (text, values) => tx.query(text, values) })
 * await outbox(node, 'events').send(joined, queue(node, 'orders'), order)
 */
export function sqlTransaction(options: SqlTransactionOptions): SqlTransaction {
  requireObject('options of sqlTransaction()', options, ['dialect', 'query'])
  const { dialect } = options
  requireOneOf('dialect of sqlTransaction()', dialect, ['postgres', 'mysql', 'sqlite'])
  requireFunction('query of sqlTransaction()', options.query)
  const query: Query = async ({ text, values }) => {
    const parameters = values.map((value) =>
      dialect === 'sqlite' && typeof value === 'boolean' ? Number(value) : withoutBigint(value),
    )
    const sql = dialect === 'postgres' ? numberPlaceholders(text, '$') : text
    const kind = { returnsRows: returnsRows(text, dialect) }
    return options.query(sql, parameters as (string | number)[], kind)
  }
  // A function that takes `returnsRows` has no need to look at the text.
  const send =
    dialect === 'mysql' && options.query.length < 3 ? withFirstWordFallback(query) : query
  const run: Run = async (statement) => toResult(dialect, statement.text, await send(statement))
  const notOpen = () =>
    noTransactionError(
      'a sqlTransaction() on whose connection no transaction is open',
      'its query must use the connection that ran BEGIN, not a pool',
    )
  const holdfastRunner = (): AsyncRunner => ({
    dialect,
    sync: false,
    run: withOpenCheck({ dialect, run, notOpen }),
  })
  return { holdfastRunner }
}

type Query = (statement: PartStatement) => Promise<SqlTransactionResult | undefined>

/**
 * A `query` that tells reads from writes by their first word misjudges a statement that `withoutSnapshotCheck` has prefixed.
 * It has still run the statement, so only the rows or the count must be read again.
 */
function withFirstWordFallback(query: Query): Query {
  const firstRow = async (text: string) => (await query({ text, values: [] }))?.rows?.[0]
  let readsAfterComment: boolean | undefined
  return async (statement) => {
    const result = await query(statement)
    const text = bareStatement(statement.text)
    if (text === statement.text) return result
    if (countedWrite.test(text)) {
      if (isCount(result?.rowCount) || returnsRows(text, 'mysql')) return result
      const rowCount = Number(Object(await firstRow('SELECT ROW_COUNT() AS total')).total)
      return rowCount >= 0 ? { rowCount } : result
    }
    if (!returnsRows(text, 'mysql') || result?.rows?.length) return result
    readsAfterComment ??= (await firstRow('/* holdfast */ SELECT 1 AS one')) !== undefined
    return readsAfterComment ? result : query({ ...statement, text })
  }
}

const countedWrite = /^\s*(?:insert|update|delete)\b/i
const isCount = (value: unknown): boolean => typeof value === 'number' || typeof value === 'bigint'

function toResult(dialect: SqlDialect, text: string, result: unknown): PartAnswer {
  const invalidResult = (expected: string) =>
    new InvalidArgumentError(
      `query of sqlTransaction() returned ${shownType(result)}; expected ${expected}. Roll back`,
    )
  const { rows, rowCount } = Object(result) as SqlTransactionResult
  if (returnsRows(text, dialect)) {
    const isRow = (row: unknown) => typeof row === 'object' && row !== null && !Array.isArray(row)
    if (!Array.isArray(rows) || !rows.every(isRow))
      throw invalidResult('{ rows } with an object for each row')
    return { rows, changed: rows.length }
  }
  if (!isCount(rowCount) && countedWrite.test(bareStatement(text)))
    throw invalidResult('{ rowCount }')
  return { rows: [], changed: Number(rowCount ?? 0) }
}
