/**
 * The public types of `history()`.
 */

/** `hour` has 60 points of a minute, `day` has 96 of 15 minutes, and `week` has 168 of an hour. */
export type HistoryPeriod = 'hour' | 'day' | 'week'

export interface HistoryOptions {
  /** @defaultValue 'hour' */
  readonly period?: HistoryPeriod
}

/** What all processes have done with the jobs or runs of a name in one interval. */
export interface HistoryPoint {
  /** The start of the interval, in milliseconds since the epoch. */
  readonly atMs: number
  /** Attempts of jobs. A run counts each time that a worker takes it up: at its start, and after a sleep or wait. */
  readonly started: number
  readonly completed: number
  readonly failed: number
  readonly cancelled: number
  /** Of jobs, including the last attempt of a failed job; or of the steps of runs. */
  readonly failedAttempts: number
  /** From due to start, over the starts of this interval. 0 if there were none. */
  readonly waitMeanMs: number
  readonly waitMaxMs: number
}
