/**
 * Polling for a lease, with backoff and jitter, on engines without notifications. A new waiter retries soon and an old one
 * about once a second, so many waiters do not overload the engine.
 */
import type { LeaseRequest } from '../../../core/ports/lease-store.ts'
import type { RandomSource } from '../../../core/runtime/random.ts'

const delayMsMin = 20
const delayMsMax = 1_000
/** The most attempts to track. Above it, the oldest one restarts its backoff. */
const attemptsMax = 10_000

export interface LeasePolls {
  /** @param endsInMs the time until the current lease expires. */
  nextInMs(request: Pick<LeaseRequest, 'attemptId' | 'line'>, endsInMs: number): number
  forget(attemptId: string): void
}

export function leasePolls(random: RandomSource): LeasePolls {
  const delays = new Map<string, number>()
  return {
    nextInMs({ attemptId, line }, endsInMs) {
      const delayMs = delays.get(attemptId) ?? delayMsMin
      if (line) {
        delays.delete(attemptId)
        delays.set(attemptId, Math.min(delayMsMax, delayMs * 1.5))
        if (delays.size > attemptsMax) delays.delete(delays.keys().next().value as string)
      }
      const jittered = delayMs * (0.5 + random.fraction('lease-poll') / 2)
      return Math.max(1, Math.ceil(Math.min(jittered, endsInMs)))
    },
    forget: (attemptId) => void delays.delete(attemptId),
  }
}
