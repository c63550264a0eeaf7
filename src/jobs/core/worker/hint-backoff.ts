/**
 * A hint of the store reaches all workers, and only one gets the job. A worker that keeps finding nothing therefore waits
 * before it follows the next hint. The one that gets the jobs never waits, nor does any if hints are `waitMsMax` apart.
 */
import type { Runtime } from '../../../runtime/runtime.ts'

const freeMisses = 3
const waitMsPerMiss = 10
const waitMsMax = 250

export interface HintBackoff {
  onHint(): void
  /** Monotonic; infinite without a hint. */
  dueAtMs(): number
  /** Whether there is a hint to follow now. It then counts as followed. */
  follow(nowMs: number): boolean
  /** After every fetch, whatever its reason. */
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
