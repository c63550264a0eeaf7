/**
 * The source deletes the rows that have moved. If the target then failed over to a standby that lacks their copies, rows of any age
 * would be lost. Only Postgres shows a primary how far its standbys are, and only to a role with `pg_monitor`.
 */
import { UnavailableError } from '../../errors.ts'
import { sleep } from '../../runtime/sleep.ts'
import type { Shard } from '../sharding/shard.ts'
import type { ShardSet } from '../sharding/shard-map.ts'

const pollMs = 50

/** Logical subscribers cannot take over, and `pg_receivewal` reports no replay position. */
const behindSql = `SELECT application_name AS name FROM pg_stat_replication
  WHERE replay_lsn IS NOT NULL AND flush_lsn < ?::pg_lsn
    AND NOT EXISTS (SELECT FROM pg_replication_slots WHERE active_pid = pid AND slot_type = 'logical')`

/** Waits until the connected standbys have received what the database has committed. @throws {UnavailableError} */
export async function waitForStandbys(
  { node, timeoutMs, signal }: ShardSet & { readonly signal: AbortSignal },
  target: Shard,
): Promise<void> {
  if (target.dialect.name !== 'postgres') return
  const { clock, timers } = node.runtime
  const untilMs = clock.monotonicMs() + timeoutMs
  const position = 'SELECT pg_current_wal_flush_lsn()::text AS lsn FROM pg_stat_replication LIMIT 1'
  const [current] = (await target.run(target.sql(position), signal)).rows
  while (current !== undefined) {
    const [behind] = (await target.run(target.sql(behindSql, current.lsn), signal)).rows
    if (behind === undefined) return
    if (clock.monotonicMs() >= untilMs)
      throw new UnavailableError(
        `the standby "${behind.name}" of "${target.name}" has not received the copied rows within ${timeoutMs} ms`,
      )
    await sleep(timers, pollMs, { signal })
  }
}
