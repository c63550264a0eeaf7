/**
 * Opens the stores of the Postgres driver for one node.
 */

import { ConfigurationError } from '../../../core/errors/errors.ts'
import { isSlowPoll } from '../../../core/options/slow-poll.ts'
import { reportFindings } from '../../../core/ports/data/server-findings.ts'
import type { DriverContext, DriverStores, NodePort } from '../../../core/ports/driver.ts'
import type { SearchStore } from '../../../core/ports/search/search-store.ts'
import type { SqlSchema } from '../../../core/runtime/migrations/sql-schema.ts'
import { ensureSchema, revokeDefaultGrants } from '../../../core/runtime/migrations/sql-target.ts'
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
  findServerError,
  readServerFacts,
  type ServerFacts,
  serverFindings,
  sharedClientFinding,
} from './preflight.ts'
import { advisoryLockSchema, cacheSchema, postgresStoreSchema, searchSchema } from './schema.ts'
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
const lazyPorts: readonly NodePort[] = ['database', 'search', 'cache', 'jobs']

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
  let state: StoredState
  try {
    const facts = await checkServer(rawConnection, observer, schema)
    if (direct !== undefined) await requireSameDatabase(rawConnection)
    state = await readStateAndGuard(rawConnection, context, facts, { schema, ownsPool }, readings)
    // Tools that only read open no port.
    if (facts.has_default_grants && migrate !== false && ports?.length !== 0)
      await revokeDefaultGrants(context, database)
    if (ports?.some((port) => !lazyPorts.includes(port)) ?? true) {
      if (!state.wasUpToDate(postgresStoreSchema)) await ensure(postgresStoreSchema)
      if (!state.hadArrivalsIndex)
        reportFindings(observer, 'postgres', await arrivalsFindings(rawConnection, schema))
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
  const queues = postgresQueues(connection, { runtime, namespace, onEmptied })
  const logs = postgresLogs(connection, { runtime, namespace, onEmptied })
  const jobs = postgresJobs(connection, database, context, state)
  const records = postgresRecords(connection, { timers, namespace })
  if (isSlowPoll(pollMs)) {
    Object.assign(jobs, { pollMs })
    Object.assign(records, { capabilities: { ...records.capabilities, idlePollMs: pollMs } })
  }
  attachStoredValues({ queues, logs, jobs }, database, namespace)
  const unpublishPool = publishPool(observer, 'postgres', () => countConnections(client))
  return {
    leases: advisory ?? postgresLeases(connection, { runtime, namespace }),
    registry: postgresRegistry(connection, { runtime, namespace }),
    records,
    queues,
    database,
    logs,
    jobs,
    rates: postgresRates(connection, { namespace, timers }),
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

export function searchOnDemand(
  connection: PostgresConnection,
  context: Pick<DriverContext, 'runtime' | 'namespace'>,
  ensure: (schema: SqlSchema) => Promise<unknown>,
): SearchStore {
  async function load() {
    await ensure(searchSchema)
    return (await import('../search/search.ts')).postgresSearch(connection, context)
  }
  return {
    capabilities: { distributes: false, copiesMax: 1 },
    open: async (definition) => (await load()).open(definition),
    layoutOf: async (index) => (await load()).layoutOf(index),
    drop: async (index) => (await load()).drop(index),
  }
}
