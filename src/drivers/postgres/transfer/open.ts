/**
 * Opens a Postgres database for `holdfast move`.
 */
import type { DriverContext } from '../../../ports/driver.ts'
import type { Transfer } from '../../../ports/transfer/transfer.ts'
import { ensureSchema } from '../../../runtime/migrations/sql-target.ts'
import { unreported } from '../../shared/connection/outages.ts'
import { scopeOf } from '../../shared/names.ts'
import { clearSql, type Deletions } from '../../shared/transfer/sql-clear.ts'
import { sqlLeftovers } from '../../shared/transfer/sql-leftovers.ts'
import { listNamespaces, loadForeignTest } from '../../shared/transfer/sql-owners.ts'
import { sqlAdditions, sqlMark } from '../../shared/transfer/sql-records.ts'
import { highestOf, prefixRange, type SqlStore, sqlStore } from '../../shared/transfer/sql-store.ts'
import { type PostgresConnection, postgresConnection } from '../client.ts'
import { postgresDatabase } from '../database.ts'
import { postgresJobSchema } from '../jobs/schema.ts'
import type { ClientSource } from '../server/client-source.ts'
import type { PostgresSettings } from '../server/options.ts'
import { serverFacts, serverFault } from '../server/preflight.ts'
import { postgresStoreSchema } from '../server/schema.ts'
import { moveComment, postgresActivity } from './activity.ts'
import { postgresCollections } from './index.ts'
import { msOf, postgresRecordItems } from './records.ts'

/** Triggers delete the tags, the output and the unique key of a job. */
const ofJobs: Deletions = [
  ['job_entry', 'job in (select seq from holdfast_job where scope = ?)'],
  ...['job', 'job_rate', 'job_linger'].map((table) => [table, 'scope = ?'] as const),
]

const numberColumns = [
  ['holdfast_record', 'version', 'space'],
  ['holdfast_lease', 'token', 'name'],
  ['holdfast_advisory_lock', 'token', 'name'],
  ['holdfast_registry', 'incarnation', 'registry'],
] as const

const SERVER = `select concat(extract(epoch from pg_postmaster_start_time()), ' ', current_database()) as server`

export async function postgresTransfer(
  source: ClientSource,
  context: DriverContext,
  { schema, migrate }: PostgresSettings,
): Promise<Transfer> {
  const { runtime, namespace } = context
  const { timers } = runtime
  const { client, release } = await source.open(timers, unreported)
  const plain = postgresConnection(client, {
    timers,
    schema,
    isPrepared: false,
    answerWithinMs: 120_000,
  })
  const close = (): Promise<void> => plain.close().finally(release)
  const query: PostgresConnection['query'] = (text, values) =>
    plain.query(`${moveComment} ${text}`, values)
  const connection = { ...plain, query, urgent: { query } }
  const database = { ...postgresDatabase(connection, timers, schema), migrate }
  const ask: SqlStore['query'] = async (text, values = []) =>
    (await database.run({ text, values })).rows
  const store = sqlStore(database, namespace, {
    query: ask,
    change: async (text, values) => (await ask(`${text} returning 1`, values)).length,
  })
  const nowMs = async (): Promise<number> =>
    Number((await ask(`select ${msOf('clock_timestamp()')} as now`))[0]?.now)
  async function identify(): Promise<string> {
    const facts = await serverFacts(plain)
    const fault = serverFault(facts)
    if (fault) throw fault
    const [row] = await ask(SERVER)
    return `postgres ${row?.server} ${schema ?? facts.found_schema ?? facts.first_schema}`
  }
  const identity = await identify().catch(async (error: unknown) => {
    await close()
    throw error
  })
  return {
    collections: {
      ...postgresCollections({ runtime, namespace, connection, database }),
      records: postgresRecordItems(store, nowMs),
    },
    ...{ identity, nowMs, close, valueBytesMax: {} },
    namespaces: () => listNamespaces(store),
    foreignTest: () => loadForeignTest(store),
    activity: async () => postgresActivity(store, schema, await nowMs()),
    async highestNumber() {
      const range = prefixRange(scopeOf(namespace, ''))
      const all = numberColumns.map(([table, number, name]) => {
        const text = `select max(${number})::text as number from ${table} where ${name} >= ? and ${name} < ?`
        return store.queryIfExists(table, text, range)
      })
      return highestOf((await Promise.all(all)).flat())
    },
    additions: sqlAdditions(store, 'holdfast_record_addition', msOf('forget')),
    leftovers: () => sqlLeftovers(store),
    ...sqlMark(store, 'holdfast_record'),
    async prepare(kinds) {
      await ensureSchema(context, database, postgresStoreSchema)
      if (kinds.includes('jobs')) await ensureSchema(context, database, postgresJobSchema)
    },
    clear: (kind) => clearSql(store, kind, ofJobs),
  }
}
