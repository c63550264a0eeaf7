/**
 * Opens a Postgres database for `holdfast move`.
 */

import type { TransferContext } from '../../../core/ports/driver.ts'
import type { Activity, Collections, Transfer } from '../../../core/ports/transfer/transfer.ts'
import { ensureSchema } from '../../../core/runtime/migrations/sql-target.ts'
import { locationSql } from '../../../core/runtime/text/database-location.ts'
import { markValidMs } from '../../shared/connection/move-guard.ts'
import { unreported } from '../../shared/connection/outages.ts'
import { scopeOf } from '../../shared/names.ts'
import { type ActivitySearch, sqlActivity } from '../../shared/transfer/sql-activity.ts'
import {
  clearSql,
  clearSqlCache,
  clearSqlSpace,
  type Deletions,
} from '../../shared/transfer/sql-clear.ts'
import { sqlErasure } from '../../shared/transfer/sql-erasure.ts'
import { sqlLeftovers } from '../../shared/transfer/sql-leftovers.ts'
import { listNamespaces, loadForeignTest } from '../../shared/transfer/sql-owners.ts'
import { sqlRates } from '../../shared/transfer/sql-rates.ts'
import { sqlAdditions, sqlMark } from '../../shared/transfer/sql-records.ts'
import { highestOf, prefixRange, type SqlStore, sqlStore } from '../../shared/transfer/sql-store.ts'
import { createPostgresConnection } from '../client.ts'
import { postgresDatabase } from '../database.ts'
import { postgresJobSchema } from '../jobs/schema.ts'
import type { ClientSource } from '../server/client-source.ts'
import { presenceKey, schemaOf } from '../server/move-guard.ts'
import type { PostgresSettings } from '../server/options.ts'
import { findServerError, readServerFacts } from '../server/preflight.ts'
import { postgresStoreSchema } from '../server/schema.ts'
import { searchOnDemand } from '../server/stores.ts'
import type { PostgresTransferContext } from './context.ts'
import { postgresJobCollection } from './jobs.ts'
import { postgresLogTransfer } from './logs.ts'
import { postgresQueueTransfer } from './queues.ts'
import { postgresRecordItems, toEpochMs } from './records.ts'

/** Triggers delete the tags, the output and the unique key of a job. */
const jobDeletions: Deletions = [
  ['job_entry', 'job in (select seq from holdfast_job where scope = ?)'],
  ...['job', 'job_rate', 'job_linger'].map((table) => [table, 'scope = ?'] as const),
]

const numberColumns = [
  ['holdfast_record', 'version', 'space'],
  ['holdfast_lease', 'token', 'name'],
  ['holdfast_advisory_lock', 'token', 'name'],
  ['holdfast_registry', 'incarnation', 'registry'],
] as const

const SERVER = `select ${locationSql('postgres')} as server`
/** Autovacuum has no user. Every role can read these columns. */
const SESSIONS =
  'select pid from pg_stat_activity where datname = current_database() and usesysid is not null'

export async function postgresTransfer(
  source: ClientSource,
  context: TransferContext,
  { schema, migrate }: PostgresSettings,
): Promise<Transfer> {
  const { runtime, namespace } = context
  const { timers } = runtime
  const { client, release } = await source.open(timers, unreported)
  const connection = createPostgresConnection(client, {
    timers,
    schema,
    isPrepared: false,
    responseTimeoutMs: 120_000,
  })
  // A pooler announces ids of its own, so its sessions count as those of others.
  const ownPids = new Set<number | undefined>()
  connection.beforeStatement(({ announcedPid }) => void ownPids.add(announcedPid))
  const close = (): Promise<void> => connection.close().finally(release)
  const database = { ...postgresDatabase(connection, timers, schema), migrate }
  const queryRows: SqlStore['query'] = async (text, values = []) =>
    (await database.run({ text, values })).rows
  const store = sqlStore(database, namespace, {
    query: queryRows,
    change: async (text, values) => (await queryRows(`${text} returning 1`, values)).length,
  })
  const nowMs = async (): Promise<number> =>
    Number((await queryRows(`select ${toEpochMs('clock_timestamp()')} as now`))[0]?.now)
  async function identify() {
    const facts = await readServerFacts(connection)
    const error = findServerError(facts)
    if (error) throw error
    const [row] = await queryRows(SERVER)
    const found = schemaOf(facts, schema)
    return { identity: `postgres ${row?.server} ${found}`, key: presenceKey(found, namespace) }
  }
  const { identity, key } = await identify().catch(async (error: unknown) => {
    await close()
    throw error
  })
  return {
    collections: {
      ...postgresCollections({ runtime, namespace, connection, database }),
      records: postgresRecordItems({ ...store, includesExpired: context.isErasure }, nowMs),
    },
    database,
    search: searchOnDemand(connection, context, (tables) =>
      ensureSchema(context, database, tables),
    ),
    identity,
    nowMs,
    close,
    valueBytesMax: {},
    namespaces: () => listNamespaces(store),
    foreignTest: () => loadForeignTest(store),
    activity: async () => postgresActivity(store, key, await nowMs()),
    markValidMs,
    hasOtherSessions: async () =>
      (await queryRows(SESSIONS)).some(({ pid }) => !ownPids.has(Number(pid))),
    async highestNumber() {
      const range = prefixRange(scopeOf(namespace, ''))
      const requests = numberColumns.map(([table, number, name]) => {
        const text = `select max(${number})::text as number from ${table} where ${name} >= ? and ${name} < ?`
        return store.queryIfExists(table, text, range)
      })
      return highestOf((await Promise.all(requests)).flat())
    },
    additions: sqlAdditions(store, 'holdfast_record_addition', toEpochMs('forget')),
    leftovers: () => sqlLeftovers(store),
    ...sqlMark(store, 'holdfast_record'),
    async prepare(kinds) {
      await ensureSchema(context, database, postgresStoreSchema)
      if (kinds.includes('jobs')) await ensureSchema(context, database, postgresJobSchema)
    },
    rates: sqlRates(store),
    erasure: sqlErasure(store, database, nowMs),
    clearCache: () => clearSqlCache(store),
    clearSpace: (space) => clearSqlSpace(store, space),
    clear: (kind) => clearSql(store, kind, jobDeletions),
  }
}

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

/** Finds the processes of a namespace on Postgres. */
async function postgresActivity(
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

/** The collections of a Postgres database, for `holdfast move`. */
function postgresCollections(context: PostgresTransferContext): Collections {
  return {
    jobs: postgresJobCollection(context),
    queues: postgresQueueTransfer(context),
    logs: postgresLogTransfer(context),
  }
}
