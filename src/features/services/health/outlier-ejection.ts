/**
 * Outlier ejection for one endpoint. After several consecutive failures it gets no calls for a while, and then one trial call.
 * (Envoy, "Outlier detection".)
 */
import type { Clock } from '../../../core/runtime/clock.ts'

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
export function eject(state: Ejection, nowMs: number, jitter: number): void {
  state.forMs = Math.round(Math.min(longestMs, firstMs * 2 ** state.ejections) * (1 + 0.2 * jitter))
  state.ejections += 1
  state.untilMs = nowMs + state.forMs
  // Once it is back, the first call decides.
  state.failures = failuresMax - 1
}

export function recordSuccess(state: Ejection, clock: Clock): void {
  state.failures = 0
  if (state.ejections > 0 && clock.monotonicMs() - state.untilMs > state.forMs) state.ejections = 0
}
