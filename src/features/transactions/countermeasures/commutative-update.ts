/**
 * Commutative update: adds to a number instead of replacing it, so that the steps and compensations of many sagas give
 * the same sum in any order. It is not idempotent: call it inside `participant.apply` and `undo`.
 */
import { requireInteger, requireObject } from '../../../core/options/arguments.ts'
import type { Joined, Transaction, TransactionPart } from '../../../core/ports/transaction.ts'
import { join } from '../../../core/sql/join/join.ts'
import {
  quoteIdentifier,
  type RowId,
  requireIdentifier,
  requireRowId,
} from '../compare-and-set/row-arguments.ts'

export interface CommutativeUpdate {
  readonly id: RowId
  readonly column: string
  /** The integer to add. A negative one subtracts. */
  readonly by: number
  /** The lowest allowed sum. Omit it in a compensation, which must not fail. */
  readonly min?: number
}

/**
 * Adds to a numeric column in your transaction, so that concurrent sagas cannot lose updates. It is not idempotent: call
 * it inside `participant.apply` or `undo`.
 * @returns `false` if the sum would be below `min` or the row is gone. Then nothing has changed.
 */
export function commutativeUpdate<Tx extends Transaction>(
  tx: Tx,
  table: string,
  update: CommutativeUpdate,
): Joined<Tx, boolean> {
  requireIdentifier('table', table)
  requireObject('update', update)
  const { id, column, by, min } = update
  requireRowId(id)
  requireIdentifier('column', column)
  requireInteger('by', by, Number.MIN_SAFE_INTEGER, Number.MAX_SAFE_INTEGER)
  if (min !== undefined)
    requireInteger('min', min, Number.MIN_SAFE_INTEGER, Number.MAX_SAFE_INTEGER)
  return join(tx, function* (dialect): TransactionPart<boolean> {
    const number = quoteIdentifier(dialect, column)
    const bound = min === undefined ? '' : ` AND ${number} >= ?`
    const { changed } = yield {
      text: `UPDATE ${quoteIdentifier(dialect, table)} SET ${number} = ${number} + ? WHERE id = ?${bound}`,
      values: min === undefined ? [by, id] : [by, id, min - by],
      readsLatest: true,
    }
    return changed === 1
  })
}
