/**
 * Decides when the runner polls again after it found no due schedule.
 *
 * The store's `nextInMs` is wrong while another process works on a record: it shows the end of that lease, or omits a locked
 * row. That process then stores the real due time without a notification, and may stop or crash before that time. So whenever
 * a record may have been due, the runner polls again with backoff. This also works when
 * notifications are lost.
 */
import { untilNextPollMs } from '../../../core/options/slow-poll.ts'
import { withJitterMs } from '../../../core/runtime/backoff.ts'
import type { Runtime } from '../../../core/runtime/runtime.ts'

/** A schedule that is due sooner than this must wake the runners. */
export const pollMs = 30_000
export const holdMs = 15_000
const recheck = { firstMs: 200, factor: 4 } as const
/** A due time and the timer that waits for it are rounded differently. */
const roundingMs = 20

export interface PollTimer {
  /** A record was taken or changed. */
  onActivity(): void
  pauseAfterEmptyTake(nextInMs: number | undefined): number
}

export function createPollTimer(
  { clock, random }: Pick<Runtime, 'clock' | 'random'>,
  idlePollMs = 0,
): PollTimer {
  let recheckMs: number = recheck.firstMs
  let expectedAtMs = Number.POSITIVE_INFINITY
  /** Nothing has been due or nearly due since the start, so one recheck is enough. */
  let isIdle = true

  function onActivity(): void {
    recheckMs = recheck.firstMs
    isIdle = false
  }

  return {
    onActivity,
    pauseAfterEmptyTake(nextInMs = Number.POSITIVE_INFINITY) {
      const nowMs = clock.monotonicMs()
      if (nowMs >= expectedAtMs - roundingMs) onActivity()
      expectedAtMs = nowMs + nextInMs
      isIdle &&= nextInMs > holdMs
      if (isIdle && recheckMs > recheck.firstMs) recheckMs = pollMs
      const idleMs = idlePollMs > pollMs ? untilNextPollMs(nowMs, idlePollMs) : pollMs
      const pauseMs =
        recheckMs < pollMs ? withJitterMs(recheckMs, 0.2, random, 'schedules-recheck') : idleMs
      recheckMs = Math.min(pollMs, recheckMs * recheck.factor)
      return Math.max(1, Math.min(pauseMs, nextInMs))
    },
  }
}
