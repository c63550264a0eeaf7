/**
 * The rule of every retry, of whole calls and of RPC attempts: the first question after a failure is "did it
 * happen?", and no option bends the answer for `invalid`.
 */
import { innerOutcomeOf } from '../errors/inner-outcome.ts'
import { isHoldfastError, type Outcome, outcomeOf } from '../errors.ts'

/**
 * The business said no, the right is gone, the object is closed, the caller has left: each stays so. An open circuit stays
 * open for longer than a call should wait.
 */
const finalCodes: ReadonlySet<string> = new Set([
  ...['refused', 'lease-lost', 'closed', 'cancelled', 'circuit-open'],
])

/** After `not-applied` yes, unless it is final; after `unknown` only if the work bears repetition; else never. */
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
