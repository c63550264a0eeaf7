/**
 * Selects the jobs of one maintenance statement. SQLite rewrites a whole row to change it, and blocks all other writers meanwhile.
 */
import { maintenanceBatchMax, maintenanceBytesMax } from '../../../core/ports/jobs/job-exchange.ts'

const bytesOf = (column: string): string => `length(CAST(${column} AS BLOB))`
const rowBytes = `${bytesOf('input')} + ${bytesOf("coalesce(progress, '')")} + ${bytesOf("coalesce(result, '')")}`
/** A job with its journal and output. */
export const wholeJobBytes: string = `${rowBytes}
  + (SELECT total(100 + ${bytesOf('value')}) FROM holdfast_job_entry WHERE job = holdfast_job.seq)
  + (SELECT total(100 + ${bytesOf('value')}) FROM holdfast_job_output o WHERE o.scope = holdfast_job.scope AND job = holdfast_job.id)`

/**
 * A condition for the first rows, up to the one that reaches `maintenanceBytesMax`. The window has no order of its own, so it
 * streams, and the later rows are not read.
 * @param rows what follows `FROM`, with an `ORDER BY`.
 */
export const inBatch = (rows: string, bytes: string = rowBytes): string => `seq IN (
  SELECT seq FROM ${rows} LIMIT iif(EXISTS (SELECT 1 FROM ${rows}), coalesce((
    SELECT place FROM (
      SELECT count(*) OVER so_far AS place, sum(bytes) OVER so_far AS total
      FROM (SELECT ${bytes} AS bytes FROM ${rows} LIMIT ${maintenanceBatchMax}) WINDOW so_far AS (ROWS UNBOUNDED PRECEDING))
    WHERE total >= ${maintenanceBytesMax} LIMIT 1), ${maintenanceBatchMax}), 0))`
