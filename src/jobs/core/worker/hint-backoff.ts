/**
 * Avoids a thundering herd. A store notification reaches all workers, but only one gets the job, so a worker whose fetches
 * keep finding nothing delays its reaction to the next one. The worker that gets the jobs never waits, and none waits if
 * notifications are `waitMsMax` apart.
 */
import type { Runtime } from '../../../runtime/runtime.ts'

const missesBeforeBackoff = 3
const waitMsPerMiss = 10
const waitMsMax = 250

export interface NotificationBackoff {
  onNotification(): void
  /** The monotonic time at which to act on the pending notification, or infinity if there is none. */
  dueAtMs(): number
  /** Clears the pending notification if it is due, and returns whether it was. */
  consume(nowMs: number): boolean
  /** Call this after every fetch, whatever triggered it. */
  onFetched(hasFoundJobs: boolean): void
}

export function createNotificationBackoff({ clock, random }: Runtime): NotificationBackoff {
  let isPending = false
  let isFetching = false
  let misses = 0
  let notBeforeMs = 0
  return {
    onNotification() {
      isPending = true
    },
    dueAtMs: () => (isPending ? notBeforeMs : Number.POSITIVE_INFINITY),
    consume(nowMs) {
      if (!isPending || nowMs < notBeforeMs) return false
      isPending = false
      isFetching = true
      return true
    },
    onFetched(hasFoundJobs) {
      if (hasFoundJobs) {
        misses = 0
        notBeforeMs = 0
      } else if (isFetching && ++misses > missesBeforeBackoff) {
        const waitMs = Math.min(waitMsMax, (misses - missesBeforeBackoff) * waitMsPerMiss)
        notBeforeMs = clock.monotonicMs() + waitMs * (1 - random.fraction('job-hint') / 2)
      }
      isFetching = false
    },
  }
}
