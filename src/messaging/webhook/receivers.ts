/**
 * A bulkhead and a circuit breaker for each receiver. A slow or unresponsive receiver gets few slots, so that it cannot delay
 * the others. Webhooks that find no slot are rescheduled at staggered times.
 */
import type { Clock } from '../../runtime/clock.ts'

/** The concurrency limit in this process for all webhooks of one name. The next two apply to each receiver. */
export const inFlightMax = 64
const quickMax = 48
const slowMax = 4
/** A receiver that takes longer is slow. */
const quickMs = 1_000
/** After this many consecutive attempts without a response the circuit opens, and one attempt goes out after each pause. */
const silentMax = 5
const pauseMinMs = 10_000
const pauseMaxMs = 600_000
const receiversMax = 10_000

interface Receiver {
  inFlight: number
  /** Attempts without an answer, in a row. */
  silent: number
  pausedUntilMs: number
  /** How long the last attempt took. */
  tookMs: number
  /** The latest time to which a webhook was rescheduled. */
  turnAtMs: number
}

export interface Receivers {
  /** Returns 0 if a slot was acquired, which must then be released. Otherwise it returns how long to wait. */
  enter(host: string): number
  left(host: string, attempt: { readonly hasAnswered: boolean; readonly tookMs: number }): void
}

function placesOf({ silent, tookMs }: Receiver): number {
  if (silent >= silentMax) return 1
  return tookMs > quickMs ? slowMax : quickMax
}

export function receivers(clock: Pick<Clock, 'monotonicMs'>): Receivers {
  const all = new Map<string, Receiver>()

  /** Evicts the oldest receiver with no attempt in flight, which only resets its circuit breaker. */
  function forgetOne(): void {
    for (const [host, { inFlight }] of all) {
      if (inFlight > 0) continue
      all.delete(host)
      return
    }
  }

  function known(host: string): Receiver {
    const found = all.get(host)
    if (found !== undefined) return found
    if (all.size >= receiversMax) forgetOne()
    const fresh: Receiver = { inFlight: 0, silent: 0, pausedUntilMs: 0, tookMs: 0, turnAtMs: 0 }
    all.set(host, fresh)
    return fresh
  }

  return {
    enter(host) {
      const receiver = known(host)
      const nowMs = clock.monotonicMs()
      const places = placesOf(receiver)
      if (receiver.inFlight < places && receiver.pausedUntilMs <= nowMs) {
        receiver.inFlight += 1
        return 0
      }
      // Space the retries at the rate at which slots become free.
      const turnMs = Math.max(10, receiver.tookMs / places)
      const fromMs = Math.max(receiver.pausedUntilMs, nowMs)
      const nextMs = Math.max(receiver.turnAtMs, fromMs) + turnMs
      // Cap the wait whatever the backlog, because the receiver may recover.
      receiver.turnAtMs = nextMs <= nowMs + pauseMaxMs ? nextMs : fromMs + turnMs
      return Math.ceil(receiver.turnAtMs - nowMs)
    },
    left(host, { hasAnswered, tookMs }) {
      const receiver = known(host)
      receiver.tookMs = tookMs
      receiver.inFlight = Math.max(0, receiver.inFlight - 1)
      // Attempts that failed together are one outage: each must not double the pause.
      if (!hasAnswered && receiver.pausedUntilMs > clock.monotonicMs()) return
      receiver.silent = hasAnswered ? 0 : receiver.silent + 1
      if (receiver.silent >= silentMax) {
        const grownMs = pauseMinMs * 2 ** Math.min(receiver.silent - silentMax, 10)
        receiver.pausedUntilMs = clock.monotonicMs() + Math.min(pauseMaxMs, grownMs)
      }
      if (receiver.inFlight === 0 && receiver.silent === 0) all.delete(host)
    },
  }
}
