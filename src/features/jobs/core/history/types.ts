/**
 * The public types of `history()`.
 */

/** `hour` has 60 points of a minute, `day` has 96 of 15 minutes, and `week` has 168 of an hour. */
export type HistoryPeriod = 'hour' | 'day' | 'week'

export interface HistoryOptions {
  /**
   * How far back the history reaches.
   * @defaultValue 'hour'
   */
  readonly period?: HistoryPeriod
}

/** What all processes have done with the jobs or runs of a name in one interval. */
export interface HistoryPoint {
  /** The start of the interval, in milliseconds since the epoch. */
  readonly atMs: number
  /**
   * The number of attempts started. A workflow run counts each time a worker takes it: at its start, and after a sleep or
   * wait.
   */
  readonly started: number
  readonly completed: number
  readonly failed: number
  readonly cancelled: number
  /** Failed attempts of jobs (including the last attempt of a failed job), or of the steps of runs. */
  readonly failedAttempts: number
  /** The time from being due to starting, over the starts in this interval. It is 0 if there were none. */
  readonly waitMeanMs: number
  readonly waitMaxMs: number
}
