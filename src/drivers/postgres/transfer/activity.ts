/**
 * Finds the processes of a namespace on Postgres.
 */
import type { Activity } from '../../../core/ports/transfer/transfer.ts'
import { type ActivitySearch, sqlActivity } from '../../shared/transfer/sql-activity.ts'
import type { SqlStore } from '../../shared/transfer/sql-store.ts'
import { toEpochMs } from './records.ts'

const searches: readonly ActivitySearch[] = [
  {
    what: 'a worker',
    table: 'holdfast_job_announcement',
    id: 'id',
    endsAtMs: 'expires',
    from: 'holdfast_job_announcement where namespace = ?',
    by: 'namespace',
  },
  {
    what: 'a running job',
    table: 'holdfast_job',
    id: 'j.key',
    endsAtMs: 'j.due',
    by: 'namespace',
    from: `holdfast_job_name n join holdfast_job j on j.scope || j.state = n.scope || 'running' where n.namespace = ?`,
  },
  {
    what: 'a held lock',
    table: 'holdfast_lease',
    id: 'name',
    endsAtMs: toEpochMs('until'),
    from: 'holdfast_lease where name >= ? and name < ?',
    by: 'scope',
  },
  {
    what: 'a registered process',
    table: 'holdfast_registry_session',
    id: 'incarnation::text',
    endsAtMs: toEpochMs('ends'),
    from: 'holdfast_registry_session where registry >= ? and registry < ?',
    by: 'scope',
  },
  {
    what: 'a consumer of a queue',
    table: 'holdfast_queue_consumer',
    id: 'c.id::text',
    endsAtMs: toEpochMs('c.alive_until'),
    by: 'joined',
    name: 'q.name',
    from: 'holdfast_queue_consumer c join holdfast_queue q on q.id = c.queue where q.name >= ? and q.name < ?',
  },
  {
    what: 'a consumer of a topic',
    table: 'holdfast_log_member',
    id: 'm.group_id || m.name',
    endsAtMs: toEpochMs('m.until'),
    by: 'joined',
    name: 'l.name',
    from: `holdfast_log_member m join holdfast_log_group g on g.id = m.group_id join holdfast_log l on l.id = g.log
      where l.name >= ? and l.name < ?`,
  },
]

/** Sessions with the lock of `server/move-guard.ts`. Every role can read `pg_locks`, which shows the two halves of a key. */
const LOCK_HOLDERS = `select pid from pg_locks where locktype = 'advisory' and objsubid = 1
  and database = (select oid from pg_database where datname = current_database())
  and (classid::bigint << 32 | objid::bigint) = ?::bigint`

export async function postgresActivity(
  store: SqlStore,
  key: bigint,
  nowMs: number,
): Promise<readonly Activity[]> {
  const holders = (await store.query(LOCK_HOLDERS, [String(key)])).map(({ pid }) => ({
    what: `a connection (backend ${pid})`,
    id: `session ${pid}`,
  }))
  return [...(await sqlActivity(store, searches, nowMs)), ...holders]
}
