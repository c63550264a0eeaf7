/**
 * Computes the remaining capacity and retry delay of a rate limit. Engines return three integers for each limit, and
 * everything else is derived here, so all engines agree.
 *
 * A token bucket counts in shares of `1 / everyMs` of a token, and refills `count` shares each millisecond. Integer arithmetic
 * avoids drift.
 */
import type { RateAsk, RateLeft } from '../../../core/ports/rate-store.ts'

/** The state of a limit after a request. */
export interface RateState {
  /** The time by the engine's clock. */
  readonly nowMs: number
  /** For a bucket, the shares not yet refilled. For a window, the count in the current window. */
  readonly used: number
  /** For a sliding window, the count in the previous window. */
  readonly previous: number
  /** What is left of the key's block. */
  readonly blockedMs?: number | undefined
}

export function capacityOf({ algorithm, count, burst = count }: RateAsk): number {
  return algorithm === 'bucket' ? burst : count
}

export function computeRemaining(rule: RateAsk, state: RateState, wasTaken: boolean): RateLeft {
  const { everyMs, cost } = rule
  const available = availableShares(rule, state)
  const remaining = Math.max(0, Math.floor(available / everyMs))
  const retryAfterMs = wasTaken || cost * everyMs <= available ? 0 : computeWaitMs(rule, state)
  const { blockedMs = 0 } = state
  if (blockedMs <= 0) return { remaining, retryAfterMs }
  return { remaining: 0, retryAfterMs: Math.max(retryAfterMs, blockedMs), blockedMs }
}

export function availableShares(rule: RateAsk, { nowMs, used, previous }: RateState): number {
  const { algorithm, everyMs } = rule
  const capacity = capacityOf(rule) * everyMs
  if (algorithm === 'bucket') return capacity - used
  const leftMs = everyMs - (nowMs % everyMs)
  return capacity - used * everyMs - (algorithm === 'sliding-window' ? previous * leftMs : 0)
}

function computeWaitMs(rule: RateAsk, { nowMs, used, previous }: RateState): number {
  const { algorithm, count, everyMs, cost } = rule
  if (algorithm === 'bucket') {
    return Math.ceil((used + cost * everyMs - capacityOf(rule) * everyMs) / count)
  }
  const elapsedMs = nowMs % everyMs
  const nextMs = everyMs - elapsedMs
  if (algorithm === 'fixed-window') return nextMs
  // The weight of the previous window falls as the current one advances. If that frees too little, the caller must wait into
  // the next window.
  const enoughAt = (taken: number, available: number): number =>
    taken === 0 ? 0 : Math.ceil(everyMs - (available * everyMs) / taken)
  if (count - used - cost >= 0)
    return Math.min(nextMs, enoughAt(previous, count - used - cost) - elapsedMs)
  return nextMs + Math.max(0, enoughAt(used, count - cost))
}
