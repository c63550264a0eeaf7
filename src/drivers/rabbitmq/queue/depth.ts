/**
 * Tracks the length of a queue and estimates the age of its oldest message. RabbitMQ reports only the length. The estimate
 * uses the last time this process saw the queue empty, and the publish time of the newest message that it received.
 */
import type { Clock } from '../../../core/runtime/clock.ts'

export interface QueueDepth {
  /** Uses a cached length, so a burst of sends may exceed the limit. */
  isFull(): Promise<boolean>
  setLimit(lengthMax: number): void
  onDelivered(publishedAtMs: number): void
  /** Queries the server. `oldestMs` is an estimate from what this process has seen. */
  measure(): Promise<{ readonly ready: number; readonly oldestMs: number }>
}

const refreshEveryMs = 200
/** When the cached length is this old, the next send waits for a refresh. */
const staleMs = 1_000

export function queueDepth(clock: Clock, count: () => Promise<number>): QueueDepth {
  let lengthMax = Number.POSITIVE_INFINITY
  let ready = 0
  let refreshedMs = Number.NEGATIVE_INFINITY
  /** No message became ready before this time. */
  let sinceMs = clock.monotonicMs()
  let refreshing: Promise<void> | undefined

  async function refreshNow(): Promise<void> {
    const sentMs = clock.monotonicMs()
    refreshedMs = sentMs
    ready = await count()
    if (ready === 0) sinceMs = Math.max(sinceMs, sentMs)
  }
  function refresh(): Promise<void> {
    refreshing ??= refreshNow().finally(() => {
      refreshing = undefined
    })
    return refreshing
  }

  return {
    async isFull() {
      const ageMs = clock.monotonicMs() - refreshedMs
      // Rejecting a message requires a fresher length than accepting one.
      if (ageMs >= (ready >= lengthMax ? refreshEveryMs : staleMs)) await refresh()
      else if (ageMs >= refreshEveryMs) refresh().catch(() => {}) // sending says what is wrong
      return ready >= lengthMax
    },
    setLimit(max) {
      lengthMax = max
    },
    onDelivered(publishedAtMs) {
      const ageMs = Math.max(0, clock.wallMs() - publishedAtMs)
      sinceMs = Math.max(sinceMs, clock.monotonicMs() - ageMs)
    },
    async measure() {
      await refresh()
      const oldestMs = ready === 0 ? 0 : Math.round(clock.monotonicMs() - sinceMs)
      return { ready, oldestMs }
    },
  }
}
