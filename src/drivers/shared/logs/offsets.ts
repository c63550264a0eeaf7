/**
 * Positions on a broker with numbered entries, and the error of a reader whose position is beyond the end.
 */
import { UnavailableError } from '../../../core/errors/errors.ts'
import type { Position } from '../../../core/ports/log-store.ts'

/** A position holds the offset of the next entry. This is a format. */
export const positionOf = (partition: number, next: number): Position =>
  `${String(next).padStart(16, '0')}-${partition}`
export const offsetOf = (position: Position): number => Number.parseInt(position, 10)
export const offsetPattern: RegExp = /^\d{16}-\d{1,6}$/

/** @throws {UnavailableError} the reader is ahead of the log. */
export function requireWithinLog(
  log: string,
  { partition, offset }: { readonly partition: number; readonly offset: number },
  { end }: { readonly end: number },
): void {
  if (offset <= end) return
  throw new UnavailableError(
    `partition ${partition} of log "${log}" ends at ${end}, but its reader is at ${offset}: the broker has lost entries`,
    { details: { isAheadOfLog: true } },
  )
}

/** The error may be about another partition of the same request. */
export const isAheadOfLog = (error: unknown): boolean =>
  error instanceof UnavailableError && error.details.isAheadOfLog === true
