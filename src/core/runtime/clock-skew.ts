/**
 * A wall clock that is behind lengthens the time until a stored instant. A store that is given this time as a delay keeps it
 * after the clock is corrected, so callers ask for a shorter delay and check again.
 */

/** A smaller skew is not worth another check. */
export const skewToleranceMs = 10_000

/** Limits what remains of a wait to its whole duration. */
export const clampRemainingMs = (remainingMs: number, durationMs: number): number =>
  Math.ceil(Math.min(remainingMs, Math.max(durationMs, skewToleranceMs)))
