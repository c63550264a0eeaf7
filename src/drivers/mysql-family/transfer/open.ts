/**
 * Opens a MariaDB or MySQL database for `holdfast move`.
 */

import type { TransferContext } from '../../../core/ports/driver.ts'
import type { Collection } from '../../../core/ports/transfer/collection.ts'
import type { JobItem } from '../../../core/ports/transfer/job-items.ts'
import type { Collections, Transfer } from '../../../core/ports/transfer/transfer.ts'
import { ensureSchema, hasTable } from '../../../core/runtime/migrations/sql-target.ts'
import { locationSql } from '../../../core/runtime/text/database-location.ts'
import { markValidMs } from '../../shared/connection/move-guard.ts'
import { jobCollection } from '../../shared/jobs/job-transfer.ts'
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
import { sqlMark } from '../../shared/transfer/sql-records.ts'
import { highestOf, prefixRange, type SqlStore, sqlStore } from '../../shared/transfer/sql-store.ts'
import { createMysqlConnection, type Mysql2Pool } from '../client.ts'
import { mysqlDatabase } from '../database.ts'
import { mysqlSchemas } from '../schema.ts'
import type { Product } from '../server/errors.ts'
import { presenceLock } from '../server/move-marker.ts'
import { coreConnection } from '../server/mysql2.ts'
import { serverKindOf } from '../server/preflight.ts'
import { nowUs } from '../sql.ts'
import type { MysqlTransferContext } from './context.ts'
import { createJobReader } from './job-reads.ts'
import { createJobWriter } from './job-writes.ts'
import { mysqlLogTransfer } from './logs.ts'
import { mysqlQueueTransfer } from './queues.ts'
import { mysqlAdditions, mysqlRecordItems } from './records.ts'

const jobDeletions: Deletions = [
  ['job_entry', 'job in (select seq from holdfast_job where scope = ?)'],
  ['job_tag', 'job in (select seq from holdfast_job where scope = ?)'],
  [
    'job_output_value',
    'output_id in (select output_id from holdfast_job_output where job_scope = ?)',
  ],
  ...['job_output', 'job_lease'].map((table) => [table, 'job_scope = ?'] as const),
  ...['job', 'job_rate', 'job_debounce', 'job_unique'].map(
    (table) => [table, 'scope = ?'] as const,
  ),
]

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
    id: 'j.seq',
    endsAtMs: 'j.due',
    by: 'namespace',
    from: `holdfast_job_name n join holdfast_job j on j.scope = n.scope and j.state = 'running' where n.namespace = ?`,
  },
  {
    what: 'a running job',
    table: 'holdfast_job_lease',
    id: 'concat(job_scope, job_id)',
    endsAtMs: 'expires',
    from: 'holdfast_job_lease where job_scope >= ? and job_scope < ?',
    by: 'scope',
  },
  {
    what: 'a held lock',
    table: 'holdfast_lease_holder',
    id: 'concat(name, token)',
    endsAtMs: 'ends div 1000',
    from: 'holdfast_lease_holder where name >= ? and name < ?',
    by: 'scope',
  },
  {
    what: 'a registered process',
    table: 'holdfast_registry_session',
    id: 'cast(incarnation as char)',
    endsAtMs: 'ends div 1000',
    from: 'holdfast_registry_session where registry >= ? and registry < ?',
    by: 'scope',
  },
  {
    what: 'a consumer of a queue',
    table: 'holdfast_queue_consumer',
    id: 'c.id',
    endsAtMs: 'c.alive_until div 1000',
    by: 'joined',
    name: 'q.name',
    from: 'holdfast_queue_consumer c join holdfast_queue q on q.id = c.queue where q.name >= ? and q.name < ?',
  },
  {
    what: 'a consumer of a topic',
    table: 'holdfast_log_member',
    id: 'concat(m.group_id, m.name)',
    endsAtMs: 'm.ends div 1000',
    by: 'joined',
    name: 'l.name',
    from: `holdfast_log_member m join holdfast_log_group g on g.id = m.group_id join holdfast_log l on l.id = g.log
      where l.name >= ? and l.name < ?`,
  },
]

/** Without the privilege `PROCESS`, the list has only the connections of the same account. */
const LOCK_HOLDERS = `select id as id, host as host from information_schema.processlist where is_used_lock(${presenceLock('id')}) = id`
const SERVER = `select ${locationSql('mysql')} as server`
const SESSIONS = 'select id as id from information_schema.processlist where db = database()'
/** Fails without the privilege `PROCESS`. */
const SEES_ALL = 'select 1 as allowed from information_schema.innodb_metrics limit 1'
/** With the default packet, every value of every engine fits. */
const packetBytesDefault = 16 * 2 ** 20
const statementBytes = 16_384

export async function mysqlTransfer(
  { pool, release }: { readonly pool: Mysql2Pool; release(): Promise<void> },
  context: TransferContext,
  { product, migrate }: { readonly product: Product; readonly migrate: boolean },
): Promise<Transfer> {
  const { runtime, namespace } = context
  /** The thread ids of the move's own connections. Behind a proxy they are unknown, and count as those of others. */
  const ownIds = new Set<number | undefined>()
  const connection = createMysqlConnection(pool, {
    runtime,
    product,
    responseTimeoutMs: 120_000,
    beforeStatement: (used, isDirect) =>
      void (isDirect && ownIds.add(coreConnection(used).threadId)),
  })
  const close = (): Promise<void> => connection.close().finally(release)
  const database = { ...mysqlDatabase(connection.connections), migrate }
  const query: SqlStore['query'] = connection.query
  const store = sqlStore(database, namespace, {
    query,
    change: async (text, values) => Number(Reflect.get(await query(text, values), 'affectedRows')),
  })
  const nowMs = async (): Promise<number> =>
    Number((await query(`select ${nowUs} div 1000 as now`))[0]?.now)
  const [row] = await query(SERVER).catch(async (error: unknown) => {
    await close()
    throw error
  })
  const settings = await connection.settings()
  const packetBytes = Number(settings.max_allowed_packet ?? packetBytesDefault)
  const max = packetBytes - statementBytes
  return {
    collections: {
      ...mysqlCollections({ runtime, namespace, connection, database }),
      records: mysqlRecordItems({ ...store, includesExpired: context.isErasure }, nowMs),
    },
    database,
    identity: `mysql ${row?.server}`,
    nowMs,
    close,
    valueBytesMax:
      packetBytes < packetBytesDefault ? { jobs: max, queues: max, logs: max, records: max } : {},
    namespaces: () => listNamespaces(store),
    foreignTest: () => loadForeignTest(store),
    async activity() {
      const holders = (await query(LOCK_HOLDERS, [namespace])).map(({ id, host }) => ({
        what: `a connection from ${host} (id ${id})`,
        id: `session ${id}`,
      }))
      return [...(await sqlActivity(store, searches, await nowMs())), ...holders]
    },
    markValidMs,
    async hasOtherSessions() {
      // An account that cannot see all sessions must assume that there are others.
      const sessions = await query(SEES_ALL).then(
        () => query(SESSIONS),
        () => undefined,
      )
      return sessions?.some(({ id }) => !ownIds.has(Number(id))) ?? true
    },
    async highestNumber() {
      const highest = (table: string, number: string, name: string) =>
        store.queryIfExists(
          table,
          `select cast(max(${number}) as char) as number from ${table} where ${name} >= ? and ${name} < ?`,
          prefixRange(scopeOf(namespace, '')),
        )
      const versions = await highest('holdfast_record', 'version', 'space')
      const tokens = await highest('holdfast_lease', 'token', 'name')
      const incarnations = await highest('holdfast_registry', 'incarnation', 'registry')
      return highestOf([...versions, ...tokens, ...incarnations])
    },
    additions: mysqlAdditions(store),
    leftovers: () => sqlLeftovers(store),
    ...sqlMark(store, 'holdfast_record'),
    async prepare(kinds) {
      const server = serverKindOf(settings.version)
      await ensureSchema(context, database, mysqlSchemas[server].stores)
      if (kinds.includes('jobs')) await ensureSchema(context, database, mysqlSchemas[server].jobs)
    },
    rates: sqlRates(store),
    erasure: sqlErasure(store, database, nowMs),
    clearCache: () => clearSqlCache(store),
    clearSpace: (space) => clearSqlSpace(store, space),
    clear: (kind) => clearSql(store, kind, jobDeletions),
  }
}

/** The collections of a MariaDB or MySQL database, for `holdfast move`. */
function mysqlCollections(context: MysqlTransferContext): Collections {
  return {
    jobs: mysqlJobCollection(context),
    queues: mysqlQueueTransfer(context),
    logs: mysqlLogTransfer(context),
  }
}

const namesStatement = 'select name from holdfast_job_name where namespace = ? order by name'

/** The jobs and runs of a MariaDB or MySQL database, for `holdfast move`. */
function mysqlJobCollection(context: MysqlTransferContext): Collection<JobItem> {
  const { connection, database, namespace } = context
  return jobCollection({
    async names() {
      if (!(await hasTable(database, 'holdfast_job_name'))) return []
      const rows = await connection.query<{ name: unknown }>(namesStatement, [namespace])
      return rows.map(({ name }) => String(name))
    },
    ...createJobReader(context),
    ...createJobWriter(context),
  })
}
