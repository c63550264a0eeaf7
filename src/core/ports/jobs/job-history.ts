/**
 * The history of a name: what its workers have done, counted in buckets of time. It does not depend on retained jobs.
 */

export interface HistoryCounts {
  readonly started: number
  readonly completed: number
  readonly failed: number
  readonly cancelled: number
  readonly failedAttempts: number
  /** The total time from being due to starting, over all starts. */
  readonly waitSumMs: number
  readonly waitMaxMs: number
}

/** The counts that add up. Stores keep them in this order, followed by `waitMaxMs`. */
export const summedCounts = [
  'started',
  'completed',
  'failed',
  'cancelled',
  'failedAttempts',
  'waitSumMs',
] as const

export const minuteMs = 60_000
export const quarterHourMs = 900_000
export type BucketWidthMs = typeof minuteMs | typeof quarterHourMs
/** Must agree with the released SQL of Postgres, MariaDB and MySQL. */
export const bucketWidthsMs: readonly BucketWidthMs[] = [minuteMs, quarterHourMs]

/**
 * How long after its start a bucket is kept: 3 hours, or 8 days.
 * Must agree with the released SQL of Postgres, MariaDB and MySQL.
 */
export const bucketKeptMs = (widthMs: BucketWidthMs): number =>
  widthMs === minuteMs ? 10_800_000 : 691_200_000

/** All its numbers are safe integers, 0 or more. */
export interface HistoryBucket extends HistoryCounts {
  readonly name: string
  readonly widthMs: BucketWidthMs
  /** A multiple of `widthMs`, since the epoch. */
  readonly startMs: number
}

export interface HistoryRange {
  /** Absent for all names. */
  readonly name?: string | undefined
  readonly widthMs: BucketWidthMs
  /** The start of the first bucket. */
  readonly fromMs: number
  /** The start of the last, at most 1_000 buckets later. */
  readonly toMs: number
}
