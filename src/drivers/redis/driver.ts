/**
 * Redis as a driver for `holdfast()`: `leases: redis('redis://localhost')`.
 */

import { CapabilityMissingError } from '../../errors.ts'
import { requireGiven, requireInteger } from '../../ports/arguments.ts'
import type { Driver, DriverContext } from '../../ports/driver.ts'
import { type MigrateOption, migrateOption } from '../../ports/options/migrate-option.ts'
import { checkOptionNames, optionNames } from '../../ports/options/option-names.ts'
import { type MigrationTarget, runMigrations } from '../../runtime/migrations/migrator.ts'
import { guardClient } from '../shared/connection/client-errors.ts'
import { driverOutages } from '../shared/connection/outages.ts'
import { noClientError } from '../shared/connection/url.ts'
import { redisCache } from './cache/cache.ts'
import { type RedisClient, type RedisConnection, redisConnection } from './client.ts'
import type { RedisClusterClient } from './cluster/clients.ts'
import { type ClusterConnection, clusterConnection } from './cluster/connection.ts'
import { redisLeases } from './leases.ts'
import { redisLogs } from './logs/logs.ts'
import { redisQueues } from './queues.ts'
import { redisRates } from './rates/rates.ts'
import { redisRecords } from './records.ts'
import { redisRegistry } from './registry.ts'
import { type ClientSource, clientSource } from './server/client-source.ts'
import { confirmedLeases } from './server/confirmed-leases.ts'
import { redisTarget } from './server/migrations.ts'
import { checkServer } from './server/preflight.ts'

export interface RedisOptions extends MigrateOption {
  /**
   * The number of replicas that must acknowledge each grant and renewal of a lease, 0 to 100. It costs two more round
   * trips, and no lock is granted while fewer replicas answer. Other ports do not wait for replicas.
   * @defaultValue 0
   */
  readonly confirmedBy?: number
}

const names = optionNames<RedisOptions>(
  { confirmedBy: true, migrate: true },
  { replicas: 'confirmedBy' },
)

type ServerDriver = Driver<
  'leases' | 'registry' | 'records' | 'queues' | 'logs' | 'cache' | 'rates'
>

/**
 * Creates a driver for one Redis (6.2 or newer) or Valkey server, or the primary of a Sentinel group. It serves every
 * port but `search` and `database`. A failover can lose the last writes.
 * @param client A `redis://` or `rediss://` URL, which needs the package `ioredis` or `redis`, or your client of
 * either. The driver opens its own connections and closes them when the node stops. Your client stays open.
 * @example
 * const shop = holdfast({ namespace: 'shop', otherwise: redis('redis://localhost:6379') })
 */
export function redis(client: string | RedisClient, options?: RedisOptions): ServerDriver
/** Creates a driver for a Redis Cluster. It serves the port `leases` only. */
export function redis(client: RedisClusterClient, options?: MigrateOption): Driver<'leases'>
export function redis(
  client: string | RedisClient | RedisClusterClient,
  options: RedisOptions = {},
): Driver<'leases'> {
  const known: Partial<RedisClient> = Object(client)
  if (typeof client !== 'string' && (!known.duplicate || !known.subscribe)) {
    throw noClientError(
      'client of redis()',
      client,
      'a client of ioredis or node-redis, or a redis:// URL',
    )
  }
  requireGiven('options of redis()', options)
  const { confirmedBy = 0 } = options
  requireInteger('confirmedBy', confirmedBy, 0, 100)
  migrateOption(options)
  if (typeof client === 'string' || !('slots' in client)) {
    return onServer(clientSource('redis()', client), options)
  }
  if (confirmedBy === 0) return onCluster(client, options)
  throw new CapabilityMissingError(
    `confirmedBy is ${confirmedBy}; expected 0 on a Redis Cluster, where this driver does not wait for replicas`,
  )
}

/** Checks the server and migrates the namespace. Closes the connection if that fails. */
async function prepare(
  connection: RedisConnection | ClusterConnection,
  context: DriverContext,
  migrate: boolean,
): Promise<MigrationTarget> {
  const { namespace, ports } = context
  const migrations = redisTarget(context, connection)
  try {
    await checkServer(
      connection,
      namespace,
      ports?.every((port) => port === 'cache'),
    )
    if (ports?.length !== 0) await runMigrations(migrations, context, migrate)
    return migrations
  } catch (error) {
    connection.close()
    throw error
  }
}

function onCluster(client: RedisClusterClient, options: RedisOptions): Driver<'leases'> {
  const reportErrors = guardClient(client, 'ready')
  return {
    name: 'redis-cluster',
    offers: { leases: true },
    async open(context) {
      checkOptionNames(context, 'redis()', options, names)
      const { runtime, namespace } = context
      const { outages, close: endReports } = driverOutages(context)
      const connection = clusterConnection(client, { timers: runtime.timers, outages })
      const migrations = await prepare(connection, context, migrateOption(options))
      const leases = redisLeases(connection, { runtime, namespace })
      const unguard = reportErrors(outages('your Redis client'))
      return {
        leases,
        migrations,
        async close() {
          endReports()
          unguard()
          connection.close()
        },
      }
    },
  }
}

function onServer(source: ClientSource, options: RedisOptions): ServerDriver {
  const { confirmedBy = 0 } = options
  return {
    name: 'redis',
    offers: {
      leases: true,
      registry: true,
      records: true,
      queues: true,
      logs: true,
      cache: true,
      rates: true,
    },
    async open(context) {
      checkOptionNames(context, 'redis()', options, names)
      const { runtime, namespace } = context
      const { timers } = runtime
      const client = await source.load()
      const { outages, close: endReports } = driverOutages(context)
      const connection = redisConnection(client, { timers, outages })
      const migrations = await prepare(connection, context, migrateOption(options))
      const queues = redisQueues(client, { runtime, namespace })
      const logs = redisLogs(connection, { runtime, namespace })
      const leases = redisLeases(connection, { runtime, namespace })
      const waits = redisConnection(client, { timers }) // connects when it is first used
      const unguard = source.reportErrors(outages('your Redis client'))
      return {
        leases:
          confirmedBy > 0 ? confirmedLeases(leases, waits, { namespace, confirmedBy }) : leases,
        registry: redisRegistry(connection, { runtime, namespace }),
        records: redisRecords(connection, { timers, namespace }),
        queues,
        logs,
        cache: redisCache(connection, { runtime, namespace }),
        rates: redisRates(connection, { timers, namespace }),
        migrations,
        async close() {
          endReports()
          unguard()
          await Promise.all([queues.close(), logs.close()])
          waits.close()
          connection.close()
        },
      }
    },
  }
}
