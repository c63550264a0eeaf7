/**
 * The error for a callback that ended the transaction that it ran in. A rollback cannot undo what it has committed.
 */
import { isHoldfastError, OutcomeUnknownError } from './errors.ts'

export function endedByWorkError(cause?: unknown): OutcomeUnknownError {
  if (isEndedByWork(cause)) return cause
  return new OutcomeUnknownError(
    'the transaction ended during the work, so a part of it may have committed; run every statement on tx, and do not commit, call a procedure that commits, or catch a deadlock',
    { cause, details: { endedByWork: true } },
  )
}

export const isEndedByWork = (error: unknown): error is OutcomeUnknownError =>
  isHoldfastError(error) && error.details?.endedByWork === true
