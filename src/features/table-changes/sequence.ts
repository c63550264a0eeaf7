/**
 * The counter of `holdfast_change`. Logical replication does not copy it, and a data-only restore can set it back.
 */
import { hasErrorCode } from '../../core/errors/client-error.ts'
import { ConfigurationError } from '../../core/errors/errors.ts'
import { lastSeqSql } from './change-log.ts'
import type { Queries } from './tables.ts'

/** The margin covers the numbers that writers take meanwhile. */
const advanceSql = `SELECT setval('holdfast_change_seq_seq', highest + 1000000) FROM greatest(${lastSeqSql},
    (SELECT reverse(split_part(reverse(seqs), ',', 1))::bigint FROM holdfast_change_log WHERE feed = ? ORDER BY batch DESC LIMIT 1)) AS highest
  WHERE highest > coalesce(pg_sequence_last_value('holdfast_change_seq_seq'), 0)`

/**
 * On Postgres, raises the sequence above the numbers in use, because a batch deletes its rows by number.
 * @returns whether it was behind, so that changes may have been lost.
 */
export async function advanceSequence({ dialect, read }: Queries, feed: string): Promise<boolean> {
  if (dialect !== 'postgres') return false
  const rows = await read(advanceSql, feed, feed).catch((cause: unknown) => {
    if (!hasErrorCode(cause, /^42501$/)) throw cause
    throw new ConfigurationError(
      'this user may not check or advance the sequence of holdfast_change; run holdfast migrate --grant',
      { cause },
    )
  })
  return rows.length > 0
}

/**
 * On MySQL, raises the counter above the numbers of the last batch, whose rows the next one deletes unread. The catalog has only
 * a cached value of the counter, so this does not know whether it was behind.
 */
export async function advanceAutoIncrement(queries: Queries, feed: string): Promise<void> {
  if (queries.dialect !== 'mysql') return
  const [last] = await queries.read(
    "SELECT SUBSTRING_INDEX(seqs, ',', -1) AS seq FROM holdfast_change_log WHERE feed = ? ORDER BY batch DESC LIMIT 1",
    feed,
  )
  if (last === undefined) return
  // Unlike ALTER TABLE, a row moves the counter without DDL rights. No feed has an empty id.
  const seq = Number(last.seq)
  await queries.insertMissing("holdfast_change (feed, seq) VALUES ('', ?)", seq)
  await queries.write("DELETE FROM holdfast_change WHERE feed = '' AND seq = ?", seq)
}
