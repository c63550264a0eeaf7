/**
 * A placeholder in a batch for a record that cannot be used, so that the other records keep their line numbers.
 */
import { errorText } from '../../../core/errors/describe-error.ts'
import { CorruptDataError, isHoldfastError } from '../../../core/errors/errors.ts'

export class BadRecord {
  readonly reason: string
  /** The error code to use if this record fails the job. */
  readonly code: string

  constructor(cause: unknown, code = 'schema-mismatch') {
    this.reason = reasonOf(cause)
    this.code = code
  }
}

/** A valid record that can be read in two ways. `skipMax` does not skip it, because an option must resolve the ambiguity. */
export class Ambiguity extends BadRecord {}

/** One entry for each line or row: its record, a `BadRecord`, or `undefined` where no record begins. */
export type Batch = unknown[]

export const isRecord = (entry: unknown): boolean =>
  entry !== undefined && !(entry instanceof BadRecord)

export function reasonOf(error: unknown): string {
  return (isHoldfastError(error) ? error.message : errorText(error)).slice(0, 500)
}

/** Wraps a library's error about a whole file. It is never skipped, because the number of lost records is unknown. */
export function damagedFileError(path: string, cause: unknown): Error {
  if (isHoldfastError(cause)) return cause
  return new CorruptDataError(`${path} cannot be read: ${errorText(cause)}`, { cause })
}
