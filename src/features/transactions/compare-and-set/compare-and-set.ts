/**
 * Optimistic concurrency control: updates a row only if it still has the version that was read.
 *
 * Of all transactions that read one version, at most one changes the row, because the update itself compares the version.
 * Versions only grow, so there is no ABA problem. Writers that do not increment `version` are not detected.
 */
import { InvalidArgumentError } from '../../../core/errors/errors.ts'
import {
  requireInteger,
  requireObject,
  requireWellFormed,
  shownType,
} from '../../../core/options/arguments.ts'
import type {
  Joined,
  PartValue,
  Transaction,
  TransactionPart,
} from '../../../core/ports/transaction.ts'
import { join } from '../../../core/sql/join/join.ts'
import { quoteIdentifier, requireIdentifier, requireRowId } from './row-arguments.ts'

export interface VersionedRow {
  /** The column `id`. */
  readonly id: string | number | bigint
  /** The column `version`, as it was read: 0 to 2^53 - 2. */
  readonly version: number
}

/** Columns of one statement. */
const columnsMax = 100

/**
 * Optimistic locking: updates a row in your transaction and increments its version, only if the version is still the one
 * that you read.
 * @param table has the columns `id` and `version`. Names are case-sensitive, and `shop.product` names a table in a schema.
 * @param changes 1 to 100 columns.
 * @returns the new version, or `undefined` if the row has changed or is gone.
 */
export function compareAndSet<Tx extends Transaction>(
  tx: Tx,
  table: string,
  row: VersionedRow,
  changes: Readonly<Record<string, PartValue>>,
): Joined<Tx, number | undefined> {
  requireIdentifier('table', table)
  requireObject('row', row)
  const { id, version } = row
  requireRowId(id)
  requireInteger('version', version, 0, Number.MAX_SAFE_INTEGER - 1)
  requireObject('changes', changes)
  const columns = Object.keys(changes)
  requireInteger('number of changes', columns.length, 1, columnsMax)
  for (const column of columns) requireChange(column, changes[column])
  return join(tx, function* (dialect): TransactionPart<number | undefined> {
    const quoted = (name: string): string => quoteIdentifier(dialect, name)
    const set = columns.map((column) => `${quoted(column)} = ?, `).join('')
    const { changed } = yield {
      text: `UPDATE ${quoted(table)} SET ${set}${quoted('version')} = ?
        WHERE ${quoted('id')} = ? AND ${quoted('version')} = ?`,
      values: [...Object.values(changes), version + 1, id, version],
      readsLatest: true,
    }
    return changed === 1 ? version + 1 : undefined
  })
}

function requireChange(column: string, value: unknown): void {
  requireIdentifier('column', column)
  if (column === 'id' || column === 'version') {
    throw new InvalidArgumentError(`changes have "${column}"; expected other columns`)
  }
  if (typeof value === 'string') requireWellFormed(`change of "${column}"`, value)
  const isPlain = value === null || ['string', 'number', 'bigint', 'boolean'].includes(typeof value)
  if (isPlain || value instanceof Uint8Array) return
  throw new InvalidArgumentError(
    `change of "${column}" is ${shownType(value)}; expected text, a number, a boolean, bytes or null`,
  )
}
