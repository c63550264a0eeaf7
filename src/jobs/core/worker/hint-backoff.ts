/**
 * Avoids a thundering herd. A store notification reaches all workers, but only one gets the job, so a worker whose fetches
 * keep finding nothing delays its reaction to the next one. The worker that gets the jobs never waits, and none waits if
 * notifications are `waitMsMax` apart.
 */
import type { Runtime } from '../../../runtime/runtime.ts'

const freeMisses = 3
const waitMsPerMiss = 10
const waitMsMax = 250

export interface HintBackoff {
  onHint(): void
  /** The monotonic time at which to act on the pending notification, or infinity if there is none. */
  dueAtMs(): number
  /** Clears the pending notification if it is due, and returns whether it was. */
  follow(nowMs: number): boolean
  /** Call this after every fetch, whatever triggered it. */
  onFetched(hasFound: boolean): void
}

export function hintBackoff({ clock, random }: Runtime): HintBackoff {
  let isPending = false
  let isFollowing = false
  let misses = 0
  let notBeforeMs = 0
  return {
    onHint() {
      isPending = true
    },
    dueAtMs: () => (isPending ? notBeforeMs : Number.POSITIVE_INFINITY),
    follow(nowMs) {
      if (!isPending || nowMs < notBeforeMs) return false
      isPending = false
      isFollowing = true
      return true
    },
    onFetched(hasFound) {
      if (hasFound) {
        misses = 0
        notBeforeMs = 0
      } else if (isFollowing && ++misses > freeMisses) {
        const waitMs = Math.min(waitMsMax, (misses - freeMisses) * waitMsPerMiss)
        notBeforeMs = clock.monotonicMs() + waitMs * (1 - random.fraction('job-hint') / 2)
      }
      isFollowing = false
    },
  }
}
