/**
 * The retry policy of an RPC, and the error of a call after all its attempts. The rule itself is the
 * one of every retry: `core/resilience/retry-rule.ts`.
 */

import { type HoldfastError, OutcomeUnknownError } from '../../../../core/errors/errors.ts'
import { innerOutcomeOf, withUnknownOutcome } from '../../../../core/errors/inner-outcome.ts'
import type { RetryBudget } from '../../../../core/resilience/retry-budget.ts'
import { outcomeOfAttempts } from '../../../../core/resilience/retry-rule.ts'
import { rebuildError } from '../rpc-error.ts'

export interface RetryPolicy {
  /** Includes the first attempt. 1 to 20. */
  readonly attemptsMax: number
  /** The pause in ms after this many attempts (1, 2, …) have failed, jitter included. */
  backoff(attempt: number): number
  readonly budget: Pick<RetryBudget, 'requested' | 'tryTake'>
}

/**
 * The error of a call after all its attempts. If the outcome of any attempt is unknown then so is the
 * outcome of the call, even though the last attempt was refused.
 */
export function combineAttemptErrors(errors: readonly HoldfastError[]): HoldfastError {
  const last = errors.at(-1) ?? new OutcomeUnknownError('the call was not made')
  if (errors.length <= 1) return last
  const outcome = outcomeOfAttempts(errors)
  const options = {
    cause: new AggregateError(errors),
    details: { ...last.details, attempts: errors.length, codes: errors.map(({ code }) => code) },
  }
  const message = `${last.message} (attempt ${errors.length})`
  const inner = innerOutcomeOf(last)
  if (inner !== last.outcome)
    return withUnknownOutcome(rebuildError(last.code, inner, message, options))
  return rebuildError(last.code, outcome, message, options)
}
