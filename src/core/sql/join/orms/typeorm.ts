/**
 * Statements in a transaction of TypeORM: its `EntityManager` or its `QueryRunner`.
 */
import type { PartValue } from '../../../ports/transaction.ts'
import { isWatched } from '../../../runtime/lifecycle/refusal-markers.ts'
import { toSqliteValue } from '../../../runtime/sqlite/sqlite.ts'
import { numberPlaceholders, returnsRows } from '../../../runtime/text/sql-text.ts'
import { toMysql2Result } from '../mysql2.ts'
import { withOpenCheck } from '../open-check.ts'
import {
  type AsyncRunner,
  endedTransactionError,
  hasMethods,
  noTransactionError,
  parseDialect,
  type Run,
  rowsOf,
  withoutBigint,
} from '../runner.ts'

/** TypeORM 1 has renamed `connection` to `dataSource`. */
interface HasDataSource {
  readonly dataSource?: { readonly options: { readonly type: string } }
  readonly connection?: { readonly options: { readonly type: string } }
}

interface QueryRunner extends HasDataSource {
  readonly isTransactionActive: boolean
  readonly isReleased: boolean
  query(
    text: string,
    values: readonly PartValue[],
    isStructured: true,
  ): Promise<{ readonly raw?: unknown; readonly records?: unknown; readonly affected?: number }>
}

/** A `DataSource`, an `EntityManager` or a `QueryRunner`. */
export function isTypeorm(tx: unknown): boolean {
  return (
    hasMethods(tx, 'query', 'getRepository') ||
    hasMethods(tx, 'query', 'startTransaction', 'hasTable')
  )
}

export function typeormType(owner: object): string | undefined {
  const { dataSource, options } = owner as HasDataSource & { options?: { type: string } }
  return (options ?? (dataSource ?? (owner as HasDataSource).connection)?.options)?.type
}

export function typeormRunner(tx: object): AsyncRunner {
  const runner = (hasMethods(tx, 'startTransaction') ? tx : Reflect.get(tx, 'queryRunner')) as
    | QueryRunner
    | undefined
  const remedy =
    'pass the manager of dataSource.transaction(async (manager) => …), or a QueryRunner after startTransaction()'
  if (runner === undefined)
    throw noTransactionError('a DataSource of TypeORM, or its manager', remedy)
  function requireOpen({ isTransactionActive, isReleased }: QueryRunner): void {
    if (isTransactionActive && !isReleased) return
    throw noTransactionError('of TypeORM, and its transaction has not begun or has ended', remedy)
  }
  requireOpen(runner)
  const type = typeormType(runner)
  const dialect = parseDialect('TypeORM', type)
  const forServer = dialect === 'mysql' ? undefined : withoutBigint
  const convert = type === 'better-sqlite3' ? toSqliteValue : forServer
  const run: Run = async ({ text, values }) => {
    requireOpen(runner)
    const hasRows = returnsRows(text, dialect)
    const sql = dialect === 'postgres' ? numberPlaceholders(text, '$') : text
    // On sqlite3, TypeORM drops the rows of a statement that begins with INSERT, UPDATE or DELETE.
    const prefixed = dialect === 'sqlite' && hasRows ? `/* holdfast */ ${sql}` : sql
    const result = await runner.query(prefixed, convert ? values.map(convert) : values, true)
    if (dialect === 'mysql') return toMysql2Result(result.raw)
    const rows = rowsOf(result.records)
    return { rows, changed: hasRows ? rows.length : (result.affected ?? 0) }
  }
  const base = { dialect, sync: false, handle: runner } as const
  if (dialect !== 'postgres' || isWatched(tx)) return { ...base, run }
  // TypeORM accepts statements until ROLLBACK is answered. On Postgres a write can check for itself.
  return {
    ...base,
    run: withOpenCheck({ dialect, run, notOpen: () => endedTransactionError('TypeORM') }),
  }
}
