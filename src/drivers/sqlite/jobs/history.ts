/**
 * Job counts per name and time bucket on SQLite.
 */
import { maintenanceBatchMax } from '../../../core/ports/jobs/job-exchange.ts'
import {
  bucketKeptMs,
  bucketWidthsMs,
  type HistoryBucket,
} from '../../../core/ports/jobs/job-history.ts'
import type { SqlStatement } from '../../../core/runtime/sql.ts'
import { addCountsSql, bucketColumns, bucketsJson } from '../../shared/jobs/history-rows.ts'
import { now } from '../due-clock.ts'

const ADD = `
  INSERT INTO holdfast_job_history (namespace, ${bucketColumns.join(', ')})
  SELECT ?1, ${bucketColumns.map((column) => `value ->> '$.${column}'`).join(', ')} FROM json_each(?2) WHERE true
  ON CONFLICT DO UPDATE SET ${addCountsSql((column) => `excluded.${column}`, 'max')}`
const DELETE_OLD = `
  DELETE FROM holdfast_job_history WHERE namespace = ?1 AND width = ?2 AND (start_ms, name) IN (
    SELECT start_ms, name FROM holdfast_job_history WHERE namespace = ?1 AND width = ?2 AND start_ms < ${now} - ?3 LIMIT ${maintenanceBatchMax})`

export const historyStatements = (
  namespace: string,
  buckets: readonly HistoryBucket[],
): SqlStatement[] => [
  { sql: ADD, parameters: [namespace, bucketsJson(buckets)] },
  ...bucketWidthsMs.map((widthMs) => ({
    sql: DELETE_OLD,
    parameters: [namespace, widthMs, bucketKeptMs(widthMs)],
  })),
]
