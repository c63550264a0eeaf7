/**
 * Statements in a transaction of Kysely, whatever dialect it has.
 */
import { errorMessage } from '../../errors/describe-error.ts'
import type { PartValue, SqlDialect } from '../../ports/transaction.ts'
import { isWatched } from '../../runtime/lifecycle/refusal-markers.ts'
import { toSqliteValue } from '../../runtime/sqlite/sqlite.ts'
import { numberPlaceholders } from '../../runtime/text/sql-text.ts'
import { withOpenCheck } from './open-check.ts'
import {
  type AsyncRunner,
  endedTransactionError,
  hasMethods,
  noTransactionError,
  type Run,
  rowsOf,
} from './runner.ts'

export interface KyselyTransaction {
  readonly isTransaction: boolean
  /** Only in a transaction of `startTransaction()`. */
  readonly isCommitted?: boolean
  readonly isRolledBack?: boolean
  getExecutor(): object
  executeQuery(query: object): Promise<{
    readonly rows: unknown
    readonly numAffectedRows?: bigint
  }>
  /** Plugins change the names of columns. */
  withoutPlugins(): KyselyTransaction
  selectFrom(table: string): {
    selectAll(): { limit(count: number): { compile(): { readonly sql: string } } }
  }
}

export function isKysely(tx: unknown): tx is KyselyTransaction {
  return hasMethods(tx, 'executeQuery', 'getExecutor', 'withoutPlugins', 'selectFrom')
}

/** @param orm for messages. */
export function kyselyRunner(kysely: KyselyTransaction, orm = 'Kysely'): AsyncRunner {
  if (!kysely.isTransaction) throw noTransactionError('a Kysely database, not a transaction of it')
  const tx = kysely.withoutPlugins()
  const dialect = kyselyDialect(tx)
  const run: Run = async ({ text, values }) => {
    // In some versions the copy without plugins does not learn that the transaction has ended.
    if (kysely.isCommitted || kysely.isRolledBack) throw endedTransactionError(orm)
    const sql = dialect === 'postgres' ? numberPlaceholders(text, '$') : text
    const parameters: readonly PartValue[] =
      dialect === 'sqlite' ? values.map(toSqliteValue) : values
    // A compiled query is a plain object; `RawNode` is what Kysely's own `sql` makes.
    const query = { kind: 'RawNode', sqlFragments: [sql], parameters: [] }
    const queryId = { queryId: 'holdfast' }
    try {
      const { rows, numAffectedRows } = await tx.executeQuery({ sql, parameters, query, queryId })
      const resultRows = rowsOf(rows)
      return { rows: resultRows, changed: Number(numAffectedRows ?? resultRows.length) }
    } catch (error) {
      throw endedPattern.test(errorMessage(error)) ? endedTransactionError(orm, error) : error
    }
  }
  if (isWatched(kysely) || refusesAfterEnd(kysely, dialect)) return { dialect, sync: false, run }
  const notOpen = () => endedTransactionError(orm)
  return { dialect, sync: false, run: withOpenCheck({ dialect, run, notOpen, keepsOrder: true }) }
}

const endedPattern = /^Transaction is already (?:committed|committing|rolled back)/

/** Whether Kysely can be trusted to refuse a late statement. If a minifier has changed the name, the database is asked. */
function refusesAfterEnd(kysely: KyselyTransaction, dialect: SqlDialect): boolean {
  if (!kysely.getExecutor().constructor.name.startsWith('NotCommittedOrRolledBack')) return false
  // The result of `savepoint()` or `withSchema()` can have a state of its own, which stays open.
  if (kysely.isCommitted !== undefined) return false
  // Many versions accept statements until ROLLBACK is answered. On Postgres a write can check for itself.
  return dialect !== 'postgres'
}

/** Detects the dialect from compiled SQL, which also works for third-party dialects. */
export function kyselyDialect(kysely: KyselyTransaction): SqlDialect {
  const { sql } = kysely.selectFrom('a').selectAll().limit(1).compile()
  if (sql.includes('`')) return 'mysql'
  if (sql.includes('$1')) return 'postgres'
  if (sql.endsWith('?')) return 'sqlite'
  throw noTransactionError(`a transaction of Kysely that compiles to "${sql.slice(0, 60)}"`)
}
