/**
 * How far a choreography has read its topic. A transaction is overdue only when every event that was stored before its
 * deadline has been read: after downtime, its end may still be in the backlog.
 */

import type { Clock } from '../../../core/runtime/clock.ts'
import type { Group } from '../../messaging/topic/group.ts'

/** @returns by how much the group is behind this wall time; 0 if it has read everything up to it. */
export type BehindMs = (deadlineMs: number) => Promise<number>

/** Many transactions become due together, and the engine may have to count the backlog. */
const refreshEveryMs = 200

export function trackBacklog(clock: Clock, group: Pick<Group<unknown>, 'stats'>): BehindMs {
  let readUntilMs = Number.NEGATIVE_INFINITY
  let refreshedAtMs = Number.NEGATIVE_INFINITY
  let refreshing: Promise<void> | undefined

  async function refresh(): Promise<void> {
    const nowMs = clock.wallMs()
    const { waiting, oldestMs } = await group.stats()
    // The age is measured at some moment after `nowMs`, which errs towards waiting.
    readUntilMs = waiting === 0 ? nowMs : nowMs - oldestMs - 1
    refreshedAtMs = waiting === 0 ? Number.NEGATIVE_INFINITY : clock.monotonicMs()
  }

  return async (deadlineMs) => {
    if (readUntilMs < deadlineMs && clock.monotonicMs() - refreshedAtMs >= refreshEveryMs) {
      refreshing ??= refresh().finally(() => {
        refreshing = undefined
      })
      await refreshing
    }
    return Math.max(0, deadlineMs - readUntilMs)
  }
}
