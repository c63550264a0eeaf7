/**
 * What is stored in place of a value that the server has refused.
 */
import { errorMessage } from '../../../../core/errors/describe-error.ts'
import { InvalidArgumentError } from '../../../../core/errors/errors.ts'

/** It is ASCII and has no cause, which could quote the value and be refused again. The event `jobWriteRefused` has the cause. */
export function toStorableError(what: string, cause: unknown): InvalidArgumentError {
  const reason = errorMessage(cause)
    .slice(0, 500)
    .replace(/[^ -~]/g, '?')
  return new InvalidArgumentError(`the store has refused ${what}: ${reason}`)
}
