/**
 * Sums of the counts of a history, for the recorder and the reader.
 */
import { type HistoryCounts, summedCounts } from '../../../ports/jobs/job-history.ts'

export type Counts = { -readonly [Count in keyof HistoryCounts]: number }

export const emptyCounts = (): Counts => ({
  started: 0,
  completed: 0,
  failed: 0,
  cancelled: 0,
  failedAttempts: 0,
  waitSumMs: 0,
  waitMaxMs: 0,
})

export function addCounts(total: Counts, added: HistoryCounts): void {
  for (const count of summedCounts) total[count] += added[count]
  total.waitMaxMs = Math.max(total.waitMaxMs, added.waitMaxMs)
}

export const bucketStartMs = (timeMs: number, widthMs: number): number =>
  Math.floor(timeMs / widthMs) * widthMs
