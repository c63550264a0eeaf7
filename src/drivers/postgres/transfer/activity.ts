/**
 * Finds the processes of a namespace on Postgres.
 */
import type { Activity } from '../../../ports/transfer/transfer.ts'
import { type ActivitySearch, sqlActivity } from '../../shared/transfer/sql-activity.ts'
import { listNamespaces } from '../../shared/transfer/sql-owners.ts'
import type { SqlStore } from '../../shared/transfer/sql-store.ts'
import { toEpochMs } from './records.ts'

/** Prefixes the statements of a move, so that it does not mistake its own connections for a running service. */
export const moveComment = '/* move */'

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

/**
 * Sessions whose last statement was a recent one of Holdfast. Only releases up to 0.5 need it: they do not read the mark again on a
 * connection that stays open. The age limits how long a pooler's idle connection looks like a process. The pattern is a parameter, which the schema option does not rewrite.
 */
const SESSIONS = `select pid, coalesce(host(client_addr), 'this machine') as address from pg_stat_activity
  where datname = current_database() and backend_type = 'client backend' and state_change > now() - interval '30 s'
    and query ~ ? and strpos(query, ?) = 0`

export async function postgresActivity(
  store: SqlStore,
  { schema, key }: { readonly schema: string | undefined; readonly key: bigint },
  nowMs: number,
): Promise<readonly Activity[]> {
  const holders = (await store.query(LOCK_HOLDERS, [String(key)])).map(({ pid }) => ({
    what: `a connection (backend ${pid})`,
    id: `session ${pid}`,
  }))
  const certain = [...(await sqlActivity(store, searches, nowMs)), ...holders]
  // The text of a statement does not show its namespace.
  const namespaces = await listNamespaces(store)
  if (namespaces.length !== 1 || namespaces[0] !== store.namespace) return certain
  const tables = 'holdfast_(job|queue|log|record|lease)'
  const pattern = schema === undefined ? `(^|[^.'"])${tables}` : `"${schema}"[.]${tables}`
  const sessions = (await store.query(SESSIONS, [pattern, moveComment])).map(
    ({ pid, address }) => ({
      what: `a connection from ${address} that used its tables in the last 30 s (backend ${pid})`,
      id: `session ${pid}`,
    }),
  )
  return [...certain, ...sessions]
}
