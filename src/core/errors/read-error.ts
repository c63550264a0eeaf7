/**
 * The outcome of a failed read.
 */

import { errorMessage } from './describe-error.ts'
import { outcomeOf, UnavailableError } from './errors.ts'

/** A read changes nothing, even if its reply is lost. */
export function throwReadError(cause: unknown): never {
  if (outcomeOf(cause) !== 'unknown') throw cause
  throw new UnavailableError(`a store could not be read: ${errorMessage(cause)}`, { cause })
}
