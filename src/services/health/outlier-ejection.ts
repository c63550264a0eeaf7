/**
 * Outlier ejection for one endpoint. After several consecutive failures it gets no calls for a while, and then one trial call.
 * (Envoy, "Outlier detection".)
 */
import type { Clock } from '../../runtime/clock.ts'

export interface Ejection {
  /** Consecutive failures. */
  failures: number
  /** Consecutive ejections. It resets once the endpoint has been back for longer than its last ejection. */
  ejections: number
  /** When it may come back, or came back. Monotonic. */
  untilMs: number
  forMs: number
}

export const failuresMax = 5
const firstMs = 2_000
const longestMs = 60_000

export function neverEjected(): Ejection {
  return { failures: 0, ejections: 0, untilMs: 0, forMs: 0 }
}

/** @param jitter uniform in [0, 1), so that clients do not return together. */
export function eject(own: Ejection, nowMs: number, chance: number): void {
  own.forMs = Math.round(Math.min(longestMs, firstMs * 2 ** own.ejections) * (1 + 0.2 * chance))
  own.ejections += 1
  own.untilMs = nowMs + own.forMs
  // Once it is back, the first call decides.
  own.failures = failuresMax - 1
}

export function succeeded(own: Ejection, clock: Clock): void {
  own.failures = 0
  if (own.ejections > 0 && clock.monotonicMs() - own.untilMs > own.forMs) own.ejections = 0
}
