/**
 * The sequence of `holdfast_change` on Postgres. Logical replication does not copy it, and a data-only restore can set it back.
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
 * Raises the sequence above the numbers in use, because a batch deletes its rows by number.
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
