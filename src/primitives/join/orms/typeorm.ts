/**
 * Statements in a transaction of TypeORM: its `EntityManager` or its `QueryRunner`.
 */
import type { PartValue } from '../../../ports/transaction.ts'
import { isWatched } from '../../../runtime/lifecycle/refusal-notes.ts'
import { returnsRows, whole } from '../../../runtime/sqlite/sqlite.ts'
import { numbered } from '../../../runtime/text/sql-text.ts'
import {
  type AsyncRunner,
  dialectNamed,
  endedTransaction,
  hasMethods,
  noTransaction,
  type Run,
  rowsOf,
  withoutBigint,
} from '../contract.ts'
import { mysql2Answer } from '../mysql2.ts'
import { checkedRun } from '../open-check.ts'

/** TypeORM 1 has renamed `connection` to `dataSource`. */
interface OfDataSource {
  readonly dataSource?: { readonly options: { readonly type: string } }
  readonly connection?: { readonly options: { readonly type: string } }
}

interface QueryRunner extends OfDataSource {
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
  const { dataSource, options } = owner as OfDataSource & { options?: { type: string } }
  return (options ?? (dataSource ?? (owner as OfDataSource).connection)?.options)?.type
}

export function typeormRunner(tx: object): AsyncRunner {
  const runner = (hasMethods(tx, 'startTransaction') ? tx : Reflect.get(tx, 'queryRunner')) as
    | QueryRunner
    | undefined
  const remedy =
    'pass the manager of dataSource.transaction(async (manager) => …), or a QueryRunner after startTransaction()'
  if (runner === undefined) throw noTransaction('a DataSource of TypeORM, or its manager', remedy)
  function requireOpen({ isTransactionActive, isReleased }: QueryRunner): void {
    if (isTransactionActive && !isReleased) return
    throw noTransaction('of TypeORM, and its transaction has not begun or has ended', remedy)
  }
  requireOpen(runner)
  const type = typeormType(runner)
  const dialect = dialectNamed('TypeORM', type)
  const bound = type === 'better-sqlite3' ? whole : dialect === 'mysql' ? undefined : withoutBigint
  const run: Run = async ({ text, values }) => {
    requireOpen(runner)
    const sql = dialect === 'postgres' ? numbered(text, '$') : text
    // On sqlite3, TypeORM drops the rows of a statement that begins with INSERT, UPDATE or DELETE.
    const hidden = dialect === 'sqlite' && returnsRows(text) ? `/* holdfast */ ${sql}` : sql
    const found = await runner.query(hidden, bound ? values.map(bound) : values, true)
    if (dialect === 'mysql') return mysql2Answer(found.raw)
    const rows = rowsOf(found.records)
    return { rows, changed: returnsRows(text) ? rows.length : (found.affected ?? 0) }
  }
  const own = { dialect, sync: false, handle: runner } as const
  if (dialect !== 'postgres' || isWatched(tx)) return { ...own, run }
  // TypeORM accepts statements until ROLLBACK is answered. On Postgres a write can check for itself.
  return { ...own, run: checkedRun({ dialect, run, notOpen: () => endedTransaction('TypeORM') }) }
}
