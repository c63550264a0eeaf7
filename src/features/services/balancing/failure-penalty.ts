/**
 * A failure penalty, measured in extra calls in flight. Without it, a broken endpoint that fails at once would have no calls
 * in flight and look like the best one. The penalty doubles with each consecutive failure, halves on a success, and decays
 * each time the endpoint is compared. A broken endpoint is therefore retried occasionally, without a clock.
 *
 * An endpoint that sheds load, or that its clients give up on, is as idle. Any caller can provoke that, so it is not ejected.
 */
import type { StateTracker } from './in-flight-calls.ts'
import { causes } from './picker.ts'

export interface Penalty {
  /** 0 to `penaltyMax`. */
  penalty: number
  /** Failures since the last success. The penalty decays, so it cannot serve as this count. */
  failures: number
}

// If the other endpoints are idle, the full penalty decays in about 80 comparisons. A broken endpoint therefore gets about one
// call in eighty of its fair share.
const penaltyMax = 64
const decayFactor = 0.95

export const penalties: StateTracker<Penalty> = {
  create: () => ({ penalty: 0, failures: 0 }),
  onFinished(state, result, _tookMs, cause) {
    if (result === 'failed' || cause === causes.overloaded || cause === causes.abandoned) {
      state.failures++
      state.penalty = Math.min(penaltyMax, 2 ** state.failures)
    } else if (result === 'succeeded') {
      state.failures = 0
      state.penalty = decay(state.penalty / 2)
    }
  },
}

export function decayPenalty(state: Penalty): void {
  state.penalty = decay(state.penalty)
}

/** A penalty below 0.1 becomes 0, so that it does not decide ties for ever. */
function decay(penalty: number): number {
  return penalty < 0.1 ? 0 : penalty * decayFactor
}
