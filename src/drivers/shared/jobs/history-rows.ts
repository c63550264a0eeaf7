/**
 * SQL fragments and row conversions for the table `holdfast_job_history`.
 */
import {
  type HistoryBucket,
  type HistoryRange,
  summedCounts,
} from '../../../core/ports/jobs/job-history.ts'

const summedColumns = ['started', 'completed', 'failed', 'cancelled', 'failed_attempts', 'wait_sum']
/** Must agree with the released SQL of Postgres, MariaDB, MySQL and SQLite. */
const countColumns: readonly string[] = [...summedColumns, 'wait_max']
/** Every column except `namespace`. */
export const bucketColumns: readonly string[] = ['width', 'start_ms', 'name', ...countColumns]

/** The assignments of an upsert. @param added gives a column of the row that was to be inserted. */
export const addCountsSql = (added: (column: string) => string, greatest = 'greatest'): string =>
  [
    ...summedColumns.map(
      (column) => `${column} = holdfast_job_history.${column} + ${added(column)}`,
    ),
    `wait_max = ${greatest}(holdfast_job_history.wait_max, ${added('wait_max')})`,
  ].join(', ')

/** A JSON array with one object of `bucketColumns` for each bucket. */
export const bucketsJson = (buckets: readonly HistoryBucket[]): string =>
  JSON.stringify(
    buckets.map((bucket) => ({
      width: bucket.widthMs,
      start_ms: bucket.startMs,
      name: bucket.name,
      ...Object.fromEntries(
        summedCounts.map((count, index) => [summedColumns[index], bucket[count]]),
      ),
      wait_max: bucket.waitMaxMs,
    })),
  )

/** @param parameter gives the placeholder of each of `rangeValues`, from 1. */
export const rangeSql = ({ name }: HistoryRange, parameter: (index: number) => string): string => `
  select ${bucketColumns.join(', ')} from holdfast_job_history
  where namespace = ${parameter(1)} and width = ${parameter(2)} and start_ms between ${parameter(3)} and ${parameter(4)}
    ${name === undefined ? '' : `and name = ${parameter(5)}`}`

export const rangeValues = (
  namespace: string,
  { name, widthMs, fromMs, toMs }: HistoryRange,
): (string | number)[] => [namespace, widthMs, fromMs, toMs, ...(name === undefined ? [] : [name])]

export const toHistoryBucket = (row: Readonly<Record<string, unknown>>): HistoryBucket => ({
  name: String(row.name),
  widthMs: Number(row.width) as HistoryBucket['widthMs'],
  startMs: Number(row.start_ms),
  started: Number(row.started),
  completed: Number(row.completed),
  failed: Number(row.failed),
  cancelled: Number(row.cancelled),
  failedAttempts: Number(row.failed_attempts),
  waitSumMs: Number(row.wait_sum),
  waitMaxMs: Number(row.wait_max),
})
