/**
 * Decides which runs `overlap: 'replace'` must give a whole interval, if `missed` is `all`.
 */
import type { DueTimes } from './due-times.ts'

/**
 * Whether a run that begins now makes up for a missed time.
 * @param hasReplaced it has waited for the run that it replaces. That delay does not count, or the schedule would fall behind.
 */
export function isBackfill(
  times: DueTimes,
  dueMs: number,
  nowMs: number,
  hasReplaced: boolean,
): boolean {
  const intervalMs = (times.next(dueMs) ?? Number.POSITIVE_INFINITY) - dueMs
  return nowMs - dueMs >= (hasReplaced ? intervalMs : intervalMs / 10)
}
