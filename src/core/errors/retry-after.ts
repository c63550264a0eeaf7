/**
 * The delay that an error asks for before the next attempt, like HTTP's `Retry-After`.
 */
import { isHoldfastError } from './errors.ts'

/** 100 years. Every store can add it to the present time. */
const retryAfterMaxMs = 3_153_600_000_000

/** `details.retryAfterMs` of a Holdfast error, in whole milliseconds and at most 100 years. 0 if it has none. */
export function retryAfterMsOf(thrown: unknown): number {
  if (!isHoldfastError(thrown)) return 0
  const value = thrown.details.retryAfterMs
  const delayMs = typeof value === 'number' || typeof value === 'string' ? Number(value) : 0
  return delayMs > 0 ? Math.min(retryAfterMaxMs, Math.ceil(delayMs)) : 0
}
