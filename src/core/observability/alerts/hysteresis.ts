/**
 * Hysteresis: the states of an alert, as a pure function of its readings. Two thresholds and two waiting times keep a
 * value that hovers around one number from raising the alert again and again.
 */

export interface Thresholds {
  readonly above: number
  readonly forMs: number
  readonly clearAt: number
  readonly clearForMs: number
}

export interface AlertState {
  readonly isRaised: boolean
  /** The monotonic time since which every reading has indicated the other state. */
  readonly changingSinceMs?: number
}

/** @param value `undefined` is a missing reading. It counts as too high, so it can raise and never clears. */
export function nextState(
  { above, forMs, clearAt, clearForMs }: Thresholds,
  state: AlertState,
  value: number | undefined,
  nowMs: number,
): AlertState {
  const { isRaised, changingSinceMs = nowMs } = state
  const isHigh = value === undefined || value > (isRaised ? clearAt : above)
  if (isHigh === isRaised) return { isRaised }
  const hasLasted = nowMs - changingSinceMs >= (isRaised ? clearForMs : forMs)
  return hasLasted ? { isRaised: isHigh } : { isRaised, changingSinceMs }
}
