/**
 * Converts SQLite errors to Holdfast errors. Only a failed `COMMIT` can have an unknown outcome.
 */
import { errorMessage } from '../../errors/describe-error.ts'
import {
  ConfigurationError,
  CorruptDataError,
  type HoldfastError,
  InvalidArgumentError,
  isHoldfastError,
  OutcomeUnknownError,
  StoreBusyError,
  UnavailableError,
} from '../../errors/errors.ts'
import { SqliteFailure, sqliteCodes } from './sqlite.ts'

/** The result code without its extension, or 0 if the error is not from SQLite. */
export function primaryCode(cause: unknown): number {
  return cause instanceof SqliteFailure ? cause.resultCode & 0xff : 0
}

export function toBatchError(cause: unknown): HoldfastError {
  if (isHoldfastError(cause)) return cause
  if (!(cause instanceof SqliteFailure)) {
    return new InvalidArgumentError(`SQLite refused the batch: ${errorMessage(cause)}`, { cause })
  }
  const options = { cause, details: { sqlite: cause.resultCode } }
  switch (primaryCode(cause)) {
    case sqliteCodes.busy:
    case sqliteCodes.locked:
    case sqliteCodes.protocol:
      return new StoreBusyError(`the file is locked: ${errorMessage(cause)}`, options)
    case sqliteCodes.corrupt:
    case sqliteCodes.notDatabase:
      return new CorruptDataError(`the file is damaged: ${errorMessage(cause)}`, options)
    case sqliteCodes.full:
      return new UnavailableError(`no space left for the file: ${errorMessage(cause)}`, options)
    case sqliteCodes.cannotOpen:
    case sqliteCodes.ioError:
    case sqliteCodes.noMemory:
    case sqliteCodes.schema:
      return new UnavailableError(`the file cannot be used: ${errorMessage(cause)}`, options)
    case sqliteCodes.readOnly:
      return cause.resultCode === sqliteCodes.readOnly
        ? new InvalidArgumentError(`a read batch must not write: ${errorMessage(cause)}`, options)
        : new UnavailableError(`the file cannot be written: ${errorMessage(cause)}`, options)
    default:
      return new InvalidArgumentError(`SQLite refused the batch: ${errorMessage(cause)}`, options)
  }
}

/**
 * A failed `COMMIT` is known not to have applied if the file was busy, if a deferred constraint failed before any write, or if
 * a frame of the write-ahead log could not be written, since the commit frame comes last. After any other failure (a sync, the
 * shared index), the next reader of the log may find the commit.
 */
export function toCommitError(cause: unknown): HoldfastError {
  if (provesNotCommitted(cause)) return toBatchError(cause)
  return new OutcomeUnknownError(`the commit failed: ${errorMessage(cause)}`, { cause })
}

export function provesNotCommitted(cause: unknown): boolean {
  const kind = primaryCode(cause)
  return (
    kind === sqliteCodes.constraint ||
    kind === sqliteCodes.full ||
    kind === sqliteCodes.busy ||
    (cause instanceof SqliteFailure && cause.resultCode === sqliteCodes.ioErrorWrite)
  )
}

/** When opening, an unusable path is a configuration error and not a transient one. */
export function toOpenError(path: string, cause: unknown): HoldfastError {
  const kind = primaryCode(cause)
  const isFileSystemError = kind === 0 && !isHoldfastError(cause)
  if (isFileSystemError || kind === sqliteCodes.cannotOpen || kind === sqliteCodes.readOnly) {
    return new ConfigurationError(
      `"${path}" cannot be opened for writing: ${errorMessage(cause)}`,
      {
        cause,
        details: { path },
      },
    )
  }
  return toBatchError(cause)
}
