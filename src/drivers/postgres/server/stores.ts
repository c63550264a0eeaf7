/**
 * Opens the stores of the Postgres driver for one node.
 */

import { errorMessage } from '../../../errors/describe-error.ts'
import { ConfigurationError, isHoldfastError } from '../../../errors.ts'
import { reportFindings } from '../../../ports/data/server-findings.ts'
import type { DatabaseStore } from '../../../ports/database-store.ts'
import type { DriverContext, DriverStores, Port } from '../../../ports/driver.ts'
import { isSlowPoll } from '../../../ports/options/slow-poll.ts'
import type { SearchStore } from '../../../ports/search/search-store.ts'
import type { SqlSchema } from '../../../runtime/migrations/sql-schema.ts'
import { ensureSchema, sqlTarget } from '../../../runtime/migrations/sql-target.ts'
import { servesMovablePorts, trackMarkReadings } from '../../shared/connection/move-guard.ts'
import type { Outages } from '../../shared/connection/outages.ts'
import { publishPool } from '../../shared/pool-snapshot.ts'
import { attachStoredValues } from '../../shared/stored-values/store-columns.ts'
import { advisoryLeases } from '../advisory/leases.ts'
import { postgresCache } from '../cache/cache.ts'
import {
  createPostgresConnection,
  type PostgresClient,
  type PostgresConnection,
  withMissingTableErrors,
} from '../client.ts'
import { createNotificationSender } from '../connection/notification-sender.ts'
import { databaseChannel, postgresDatabase } from '../database.ts'
import { postgresJobs } from '../jobs/jobs.ts'
import { postgresLeases } from '../leases.ts'
import { postgresLogs } from '../logs/logs.ts'
import { arrivalsFindings } from '../queue/arrivals-index.ts'
import { postgresQueues } from '../queues.ts'
import { postgresRates } from '../rates/rates.ts'
import { postgresRecords } from '../records.ts'
import { postgresRegistry } from '../registry.ts'
import { readStateAndGuard } from './move-guard.ts'
import type { PostgresSettings } from './options.ts'
import {
  finding,
  findServerError,
  readServerFacts,
  type ServerFacts,
  serverFindings,
  sharedClientFinding,
} from './preflight.ts'
import {
  advisoryLockSchema,
  arrivalsMigration,
  byteLimitMigration,
  cacheSchema,
  exchangeMigration,
  leaseLookupMigration,
  leasePriorityMigration,
  positionMigration,
  postgresStoreSchema,
  rateChangeMigration,
  rateStepsMigration,
  readMigration,
  savedRatesMigration,
  searchNumbersMigration,
  searchPathMigration,
  searchSchema,
  sequenceOwnerMigration,
  vacuumMigration,
} from './schema.ts'
import type { StoredState } from './stored-state.ts'

export type PostgresPort =
  | 'leases'
  | 'registry'
  | 'records'
  | 'queues'
  | 'logs'
  | 'rates'
  | 'search'
  | 'cache'
  | 'jobs'
  | 'database'

export interface PostgresClients {
  readonly client: PostgresClient
  readonly direct: PostgresClient | undefined
}

/** These ports have their own tables, which are created on first use. */
const lazyPorts: readonly Port[] = ['database', 'search', 'cache', 'jobs']

/** Reports the settings that weaken a guarantee. @throws if the server cannot be used. */
async function checkServer(
  connection: PostgresConnection,
  observer: DriverContext['observer'],
  schema: string | undefined,
): Promise<ServerFacts> {
  const facts = await readServerFacts(connection)
  const serverError = findServerError(facts)
  if (serverError) throw serverError
  const clientFindings = (await connection.sessions.isDedicated()) ? [] : [sharedClientFinding]
  reportFindings(observer, 'postgres', [...serverFindings(facts, schema), ...clientFindings])
  return facts
}

export async function openStores(
  { client, direct }: PostgresClients,
  context: DriverContext & { readonly outages: Outages },
  { locks, migrate, schema, pollMs, ownsPool }: PostgresSettings & { readonly ownsPool: boolean },
): Promise<DriverStores<PostgresPort>> {
  const { runtime, namespace, ports, observer, outages } = context
  const { timers, clock } = runtime
  const rawConnection = createPostgresConnection(client, {
    timers,
    outages,
    direct,
    schema,
    pollMs,
    isPrepared: ports?.some((port) => port !== 'database') ?? true,
    onPolling: () => observer.event('notificationsUnavailable', { driver: 'postgres', pollMs }),
  })
  const connection = withMissingTableErrors(rawConnection)
  const commitNotifier = createNotificationSender(rawConnection, runtime, databaseChannel)
  const readings = trackMarkReadings(clock)
  const database = {
    ...postgresDatabase(rawConnection, timers, schema),
    migrate,
    notifyAfter: commitNotifier.ensureAfter,
    mayHaveMoved: () => readings.isOld() && servesMovablePorts(context),
  }
  const ensure = (tables: SqlSchema) => ensureSchema(context, database, tables)
  let advisory: Awaited<ReturnType<typeof advisoryLeases>> | undefined
  let pending: readonly string[] = []
  let state: StoredState
  try {
    const facts = await checkServer(rawConnection, observer, schema)
    if (direct !== undefined) await requireSameDatabase(rawConnection)
    state = await readStateAndGuard(rawConnection, context, facts, { schema, ownsPool }, readings)
    if (ports?.some((port) => !lazyPorts.includes(port)) ?? true) {
      if (!state.wasUpToDate(postgresStoreSchema))
        pending = await ensureStoreTables(context, database)
      if (!state.hadArrivalsIndex)
        reportFindings(observer, 'postgres', await arrivalsFindings(rawConnection, pending, schema))
      if (locks === 'advisory') {
        await ensure(advisoryLockSchema)
        advisory = await advisoryLeases(connection, { runtime, namespace, schema })
      }
    }
  } catch (error) {
    await rawConnection.close()
    throw error
  }
  const onEmptied = () => observer.event('storeEmptied', { driver: 'postgres', namespace })
  const queues = postgresQueues(connection, {
    runtime,
    namespace,
    isMigrated: !pending.includes(exchangeMigration.name),
    limitsBytes: !pending.includes(byteLimitMigration.name),
    onEmptied,
  })
  const logs = postgresLogs(connection, { runtime, namespace, onEmptied, pending })
  const jobs = postgresJobs(connection, database, context, state)
  const records = postgresRecords(connection, { timers, namespace })
  if (isSlowPoll(pollMs)) {
    Object.assign(jobs, { pollMs })
    Object.assign(records, { capabilities: { ...records.capabilities, idlePollMs: pollMs } })
  }
  attachStoredValues({ queues, logs, jobs }, database, namespace)
  const unpublishPool = publishPool(observer, 'postgres', () => countConnections(client))
  return {
    leases: advisory ?? postgresLeases(connection, { runtime, namespace, pending }),
    registry: postgresRegistry(connection, { runtime, namespace }),
    records,
    queues,
    database,
    logs,
    jobs,
    rates: postgresRates(connection, { namespace, timers, pending }),
    search: searchOnDemand(connection, { runtime, namespace }, ensure),
    cache: postgresCache(connection, { runtime, namespace, ensure: () => ensure(cacheSchema) }),
    moveMark: state.moveMark,
    async close() {
      unpublishPool()
      await Promise.all([
        queues.close(),
        logs.close(),
        jobs.close(),
        commitNotifier.close(),
        advisory?.close(),
      ])
      await rawConnection.close()
    },
  }
}

function countConnections(client: PostgresClient) {
  const { totalCount, idleCount, waitingCount, options } = Object(client)
  return { open: totalCount, idle: idleCount, waiting: waitingCount, connectionsMax: options?.max }
}

/** Heartbeats that went to another database would renew nothing. */
async function requireSameDatabase(connection: PostgresConnection): Promise<void> {
  const text = `select concat(current_database(), ' on a server started at ',
    extract(epoch from pg_postmaster_start_time())) as place`
  const [[pooled], [direct]] = await Promise.all([
    connection.query<{ place: string }>(text),
    connection.urgent.query<{ place: string }>(text),
  ])
  if (pooled?.place === direct?.place) return
  throw new ConfigurationError(
    `the option \`direct\` of postgres() leads to the database ${direct?.place}; expected that of the pool, ${pooled?.place}`,
  )
}

/** What a node risks while one of these migrations is pending. */
const pendingMigrationRisks = new Map([
  [
    positionMigration.name,
    'consumer groups of topics can skip messages after a failover or a restore',
  ],
  [vacuumMigration.name, 'long queues are vacuumed late, and their consumers slow down'],
  [
    sequenceOwnerMigration.name,
    'after a move by logical replication, new dead letters can repeat the positions of old ones',
  ],
  [arrivalsMigration.name, 'queues slow down while another transaction stays open'],
  [exchangeMigration.name, 'queues slow down while another transaction stays open'],
  [leaseLookupMigration.name, 'busy locks slow down while another transaction stays open'],
  [leasePriorityMigration.name, 'a process that keeps a lock busy can starve a more distant one'],
  [rateChangeMigration.name, 'a rate limit whose options change can refuse calls for too long'],
  [savedRatesMigration.name, 'a rate limit whose options change can allow too many calls'],
  [rateStepsMigration.name, 'limiters cannot refund, reset or block, and rate limit stores fail'],
  [readMigration.name, 'consumers of topics can slow down as their partitions grow'],
  [searchPathMigration.name, 'a restore of only the data can fail for the messages of topics'],
  [byteLimitMigration.name, 'a consumer can take 1,000 large messages in one statement'],
])

/**
 * A role without DDL privileges can run on the tables of release 0.2 until their owner migrates.
 * @returns the migrations that are still pending.
 */
async function ensureStoreTables(
  context: DriverContext,
  database: DatabaseStore,
): Promise<readonly string[]> {
  try {
    await ensureSchema(context, database, postgresStoreSchema)
    return []
  } catch (error) {
    if (!isHoldfastError(error) || !['configuration', 'busy'].includes(error.code)) throw error
    const pending = await sqlTarget(context, database, postgresStoreSchema).pending()
    const findings = pending.map((name) => {
      const risk = pendingMigrationRisks.get(name)
      if (risk === undefined) throw error
      return finding(`the migration stores/${name}`, 'pending', [
        'warning',
        risk,
        errorMessage(error),
      ])
    })
    if (findings.length === 0) throw error
    reportFindings(context.observer, 'postgres', findings)
    return pending
  }
}

function searchOnDemand(
  connection: PostgresConnection,
  context: Pick<DriverContext, 'runtime' | 'namespace'>,
  ensure: (schema: SqlSchema) => Promise<unknown>,
): SearchStore {
  async function load(needsNumbers: boolean) {
    const required = [{ ...searchNumbersMigration, isOptional: false }]
    await ensure(needsNumbers ? { ...searchSchema, migrations: required } : searchSchema)
    return (await import('../search/search.ts')).postgresSearch(connection, context)
  }
  return {
    capabilities: { distributes: false, copiesMax: 1 },
    open: async (definition) =>
      (await load(definition.layout.startsWith('format 2;'))).open(definition),
    layoutOf: async (index) => (await load(false)).layoutOf(index),
    drop: async (index) => (await load(false)).drop(index),
  }
}
