/**
 * Argument checks and quoting for statements about one row of the user's own table.
 */
import { InvalidArgumentError } from '../../../core/errors/errors.ts'
import { requireText, shownValue } from '../../../core/options/arguments.ts'
import type { SqlDialect } from '../../../core/ports/transaction.ts'

/** The column `id`. */
export type RowId = string | number | bigint

export function requireRowId(id: RowId): void {
  if (typeof id === 'string') requireText('id', id, 10_000)
  else if (typeof id !== 'number' && typeof id !== 'bigint') {
    throw new InvalidArgumentError(`id is ${shownValue(id)}; expected text or a number`)
  }
}

/** Checks that a table or column name cannot break out of its quotes, although it should come from code. */
export function requireIdentifier(subject: string, name: string): void {
  requireText(subject, name, 200)
  if (!/["`?\0]/.test(name)) return
  throw new InvalidArgumentError(
    `${subject} is ${shownValue(name)}; expected a name without quotes`,
  )
}

export function quoteIdentifier(dialect: SqlDialect, name: string): string {
  const quote = dialect === 'mysql' ? '`' : '"'
  return name
    .split('.')
    .map((part) => `${quote}${part}${quote}`)
    .join('.')
}
