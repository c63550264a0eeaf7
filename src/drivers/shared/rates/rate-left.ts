/**
 * What a limit has left, from what was taken. Engines keep three whole numbers for each limit; all that is said about
 * them is worked out here, so that every engine says the same.
 *
 * What a bucket has given is counted in shares of `1 / everyMs`: it is refilled by `count` of them in each millisecond.
 * So there are only whole numbers, and nothing drifts.
 */
import type { RateAsk, RateLeft } from '../../../ports/rate-store.ts'

/** As the engine has it after the question. */
export interface RateState {
  /** The time of the engine. */
  readonly nowMs: number
  /** Taken and not yet refilled: of a bucket in shares, of a window whole, in the present stretch. */
  readonly used: number
  /** Of a sliding window: taken in the stretch before. */
  readonly previous: number
}

export function capacityOf({ algorithm, count, burst = count }: RateAsk): number {
  return algorithm === 'bucket' ? burst : count
}

export function rateLeft(ask: RateAsk, state: RateState, wasTaken: boolean): RateLeft {
  const { everyMs, cost } = ask
  const room = roomOf(ask, state)
  const remaining = Math.max(0, Math.floor(room / everyMs))
  if (wasTaken || cost * everyMs <= room) return { remaining, retryAfterMs: 0 }
  return { remaining, retryAfterMs: waitOf(ask, state) }
}

/** In shares of `1 / everyMs`. */
export function roomOf(ask: RateAsk, { nowMs, used, previous }: RateState): number {
  const { algorithm, everyMs } = ask
  const capacity = capacityOf(ask) * everyMs
  if (algorithm === 'bucket') return capacity - used
  const left = everyMs - (nowMs % everyMs)
  return capacity - used * everyMs - (algorithm === 'sliding-window' ? previous * left : 0)
}

function waitOf(ask: RateAsk, { nowMs, used, previous }: RateState): number {
  const { algorithm, count, everyMs, cost } = ask
  if (algorithm === 'bucket') {
    return Math.ceil((used + cost * everyMs - capacityOf(ask) * everyMs) / count)
  }
  const passedMs = nowMs % everyMs
  const nextMs = everyMs - passedMs
  if (algorithm === 'fixed-window') return nextMs
  // The share of the last stretch shrinks while the present one goes on; or the present one must become the last.
  const enoughAt = (taken: number, room: number): number =>
    taken === 0 ? 0 : Math.ceil(everyMs - (room * everyMs) / taken)
  if (count - used - cost >= 0)
    return Math.min(nextMs, enoughAt(previous, count - used - cost) - passedMs)
  return nextMs + Math.max(0, enoughAt(used, count - cost))
}
