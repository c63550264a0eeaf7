/**
 * A bulkhead and a circuit breaker for each receiver. A slow or unresponsive receiver gets few slots, so that it cannot delay
 * the others. Webhooks that find no slot are rescheduled at staggered times.
 */
import type { Clock } from '../../../core/runtime/clock.ts'

/** The concurrency limit in this process for all webhooks of one name. The next two apply to each receiver. */
export const inFlightMax = 64
const fastSlots = 48
const slowSlots = 4
/** A receiver that takes longer is slow. */
const slowAfterMs = 1_000
/** After this many consecutive attempts without a response the circuit opens, and one attempt goes out after each pause. */
const missedResponsesMax = 5
const pauseMinMs = 10_000
const pauseMaxMs = 600_000
const receiversMax = 10_000

interface Receiver {
  inFlight: number
  /** Attempts without an answer, in a row. */
  missedResponses: number
  pausedUntilMs: number
  /** How long the last attempt took. */
  tookMs: number
  /** The latest time to which a webhook was rescheduled. */
  lastRetryAtMs: number
}

export interface ReceiverLimiter {
  /** Returns 0 if a slot was acquired, which must then be released. Otherwise it returns how long to wait. */
  tryAcquire(host: string): number
  /** Without `hasResponded`, nothing was sent. That never opens the circuit, but a slow lookup holds a slot too. */
  release(host: string, attempt: { readonly hasResponded?: boolean; readonly tookMs: number }): void
}

function slotsFor({ missedResponses, tookMs }: Receiver): number {
  if (missedResponses >= missedResponsesMax) return 1
  return tookMs > slowAfterMs ? slowSlots : fastSlots
}

export function createReceiverLimiter(clock: Pick<Clock, 'monotonicMs'>): ReceiverLimiter {
  const byHost = new Map<string, Receiver>()

  /** Evicts the oldest receiver with no attempt in flight, which only resets its circuit breaker. */
  function evictOne(): void {
    for (const [host, { inFlight }] of byHost) {
      if (inFlight > 0) continue
      byHost.delete(host)
      return
    }
  }

  function getReceiver(host: string): Receiver {
    const existing = byHost.get(host)
    if (existing !== undefined) return existing
    if (byHost.size >= receiversMax) evictOne()
    const fresh: Receiver = {
      inFlight: 0,
      missedResponses: 0,
      pausedUntilMs: 0,
      tookMs: 0,
      lastRetryAtMs: 0,
    }
    byHost.set(host, fresh)
    return fresh
  }

  return {
    tryAcquire(host) {
      const receiver = getReceiver(host)
      const nowMs = clock.monotonicMs()
      const slots = slotsFor(receiver)
      if (receiver.inFlight < slots && receiver.pausedUntilMs <= nowMs) {
        receiver.inFlight += 1
        return 0
      }
      // Space the retries at the rate at which slots become free.
      const spacingMs = Math.max(10, receiver.tookMs / slots)
      const fromMs = Math.max(receiver.pausedUntilMs, nowMs)
      const nextMs = Math.max(receiver.lastRetryAtMs, fromMs) + spacingMs
      // Cap the wait whatever the backlog, because the receiver may recover.
      receiver.lastRetryAtMs = nextMs <= nowMs + pauseMaxMs ? nextMs : fromMs + spacingMs
      return Math.ceil(receiver.lastRetryAtMs - nowMs)
    },
    release(host, { hasResponded, tookMs }) {
      const receiver = getReceiver(host)
      receiver.inFlight = Math.max(0, receiver.inFlight - 1)
      if (hasResponded === undefined) {
        receiver.tookMs = Math.max(receiver.tookMs, tookMs)
        return
      }
      receiver.tookMs = tookMs
      // Attempts that failed together are one outage: each must not double the pause.
      if (!hasResponded && receiver.pausedUntilMs > clock.monotonicMs()) return
      receiver.missedResponses = hasResponded ? 0 : receiver.missedResponses + 1
      if (receiver.missedResponses >= missedResponsesMax) {
        const grownMs =
          pauseMinMs * 2 ** Math.min(receiver.missedResponses - missedResponsesMax, 10)
        receiver.pausedUntilMs = clock.monotonicMs() + Math.min(pauseMaxMs, grownMs)
      }
      if (receiver.inFlight === 0 && receiver.missedResponses === 0) byHost.delete(host)
    },
  }
}
