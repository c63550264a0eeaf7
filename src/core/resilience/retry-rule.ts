/**
 * Decides from an error's outcome whether a call may be retried, for policies and for RPC. No option allows a retry after
 * `invalid`.
 */

import { isHoldfastError, type Outcome, outcomeOf } from '../errors/errors.ts'
import { innerOutcomeOf } from '../errors/inner-outcome.ts'

/** A retry cannot change these errors. An open circuit stays open for longer than a call should wait. */
const finalCodes: ReadonlySet<string> = new Set([
  'refused',
  'lease-lost',
  'closed',
  'cancelled',
  'circuit-open',
])

/** Unless the error is final, a retry is allowed after `not-applied`, and after `unknown` if the work is idempotent. */
export function mayRetry(error: unknown, idempotent: boolean): boolean {
  if (isHoldfastError(error) && finalCodes.has(error.code)) return false
  if (innerOutcomeOf(error) === 'invalid') return false
  const outcome = outcomeOf(error)
  return outcome === 'not-applied' || (outcome === 'unknown' && idempotent)
}

/** `unknown` if any attempt may have taken effect, even though the last one was refused. */
export function outcomeOfAttempts(errors: readonly unknown[]): Outcome {
  const outcomes = errors.map(outcomeOf)
  return outcomes.includes('unknown') ? 'unknown' : (outcomes.at(-1) ?? 'unknown')
}
