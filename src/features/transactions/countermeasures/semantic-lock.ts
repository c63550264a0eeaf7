/**
 * Semantic lock: a saga marks a row as pending in its column `locked_by`.
 *
 * A row has one holder at a time, and only that holder clears the mark. The mark does not expire, because a saga always ends
 * or is parked. The lock is advisory, so it does not stop code that ignores the column.
 */
import { requireObject, requireText } from '../../../core/options/arguments.ts'
import type {
  Joined,
  SqlDialect,
  Transaction,
  TransactionPart,
} from '../../../core/ports/transaction.ts'
import { join } from '../../../core/sql/join/join.ts'
import {
  quoteIdentifier,
  type RowId,
  requireIdentifier,
  requireRowId,
} from '../compare-and-set/row-arguments.ts'

export interface SemanticLock {
  readonly id: RowId
  /** The same in all steps of one saga: the id of the order. 1 to 200 characters. */
  readonly holder: string
}

/**
 * Marks a row as pending by writing `holder` to its column `locked_by`. The mark does not expire. Call it inside
 * `participant.apply`, so that a late retry cannot mark the row again.
 * @returns `false` if another holder has the row, or the row is gone.
 */
export function acquireSemanticLock<Tx extends Transaction>(
  tx: Tx,
  table: string,
  lock: SemanticLock,
): Joined<Tx, boolean> {
  const { id, holder } = validateLock(table, lock)
  return join(tx, function* (dialect): TransactionPart<boolean> {
    // Cleared first, because MySQL may count only the rows that become different.
    yield* release(dialect, table, lock)
    const { changed } = yield {
      text: `UPDATE ${quoteIdentifier(dialect, table)} SET locked_by = ? WHERE id = ? AND locked_by IS NULL`,
      values: [holder, id],
      readsLatest: true,
    }
    return changed === 1
  })
}

/**
 * Clears the mark of `acquireSemanticLock`. Call it in the compensation, and in a step after the pivot.
 * @returns `false` if this holder did not have the row.
 */
export function releaseSemanticLock<Tx extends Transaction>(
  tx: Tx,
  table: string,
  lock: SemanticLock,
): Joined<Tx, boolean> {
  validateLock(table, lock)
  return join(tx, (dialect) => release(dialect, table, lock))
}

function* release(
  dialect: SqlDialect,
  table: string,
  { id, holder }: SemanticLock,
): TransactionPart<boolean> {
  const exactHolder = dialect === 'mysql' ? 'CAST(? AS BINARY)' : '?'
  const { changed } = yield {
    text: `UPDATE ${quoteIdentifier(dialect, table)} SET locked_by = NULL WHERE id = ? AND locked_by = ${exactHolder}`,
    values: [id, holder],
    readsLatest: true,
  }
  return changed === 1
}

function validateLock(table: string, lock: SemanticLock): SemanticLock {
  requireIdentifier('table', table)
  requireObject('lock', lock)
  requireRowId(lock.id)
  requireText('holder', lock.holder, 200)
  return lock
}
