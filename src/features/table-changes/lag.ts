/**
 * Evidence that a follower is behind its table.
 */
import { rowsMax } from './change-log.ts'
import type { Queries } from './tables.ts'

/** The rows of this many batches are no queue, because those of the last batch may still be there. */
export const queueBatches = 2

/** Whether rows are queueing, or the batch after `applied` is older than `lateMs`. */
export async function isLagging(
  { dialect, read, time, ago }: Queries,
  feed: string,
  applied: number,
  lateMs: number,
): Promise<boolean> {
  const rows = queueBatches * rowsMax
  // See `lastSeqSql` for the subquery.
  const offset = dialect === 'postgres' ? `(SELECT ${rows})` : rows
  const [row] = await read(
    `SELECT (SELECT seq FROM holdfast_change WHERE feed = ? ORDER BY seq DESC LIMIT 1 OFFSET ${offset}) AS waiting,
      (SELECT batch FROM holdfast_change_log WHERE feed = ? AND batch = ? AND at < ${time}) AS late`,
    feed,
    feed,
    applied + 1,
    ago(lateMs),
  )
  return row?.waiting !== null || row.late !== null
}
