/**
 * Redis as a driver for `holdfast()`: `leases: redis(client)`.
 */

import { CapabilityMissingError, InvalidArgumentError } from '../../errors.ts'
import { requireGiven, requireInteger, shownValue } from '../../ports/arguments.ts'
import type { Driver, DriverContext } from '../../ports/driver.ts'
import { type MigrateOption, migrateOption } from '../../ports/options/migrate-option.ts'
import { type MigrationTarget, runMigrations } from '../../runtime/migrations/migrator.ts'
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
import { confirmedLeases } from './server/confirmed-leases.ts'
import { redisTarget } from './server/migrations.ts'
import { checkServer } from './server/preflight.ts'

export interface RedisOptions extends MigrateOption {
  /**
   * Replicas that must have a lease, and each renewal of it, before it counts: 0 to 100, default 0. Costs two more round
   * trips, and no lock is granted while fewer answer. Other ports do not wait for replicas.
   */
  readonly confirmedBy?: number
}

type ServerDriver = Driver<
  'leases' | 'registry' | 'records' | 'queues' | 'logs' | 'cache' | 'rates'
>

/**
 * Leases, registry, records, queues, logs, cache and rates on one Redis server, or on the master of a Sentinel group.
 * @param client yours, of ioredis or node-redis. Connections of our own are made from its options; it stays as it is.
 */
export function redis(client: RedisClient, options?: RedisOptions): ServerDriver
/** Leases on a Redis Cluster; the node refuses the other ports by name. */
export function redis(client: RedisClusterClient, options?: MigrateOption): Driver<'leases'>
export function redis(
  client: RedisClient | RedisClusterClient,
  options: RedisOptions = {},
): Driver<'leases'> {
  const known: Partial<RedisClient> = Object(client)
  if (!known.duplicate || !known.subscribe) {
    throw new InvalidArgumentError(
      `client of redis() is ${shownValue(client)}; expected a client of ioredis or node-redis`,
    )
  }
  requireGiven('options of redis()', options)
  const { confirmedBy = 0 } = options
  requireInteger('confirmedBy', confirmedBy, 0, 100)
  const migrate = migrateOption(options)
  if (!('slots' in client)) return onServer(client, confirmedBy, migrate)
  if (confirmedBy === 0) return onCluster(client, migrate)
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

function onCluster(client: RedisClusterClient, migrate: boolean): Driver<'leases'> {
  return {
    name: 'redis-cluster',
    offers: { leases: true },
    async open(context) {
      const { runtime, namespace } = context
      const connection = clusterConnection(client, { timers: runtime.timers })
      const migrations = await prepare(connection, context, migrate)
      const leases = redisLeases(connection, { runtime, namespace })
      return { leases, migrations, close: async () => connection.close() }
    },
  }
}

function onServer(client: RedisClient, confirmedBy: number, migrate: boolean): ServerDriver {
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
      const { runtime, namespace } = context
      const { timers } = runtime
      const connection = redisConnection(client, { timers })
      const migrations = await prepare(connection, context, migrate)
      const queues = redisQueues(client, { runtime, namespace })
      const logs = redisLogs(connection, { runtime, namespace })
      const leases = redisLeases(connection, { runtime, namespace })
      const waits = redisConnection(client, { timers }) // connects when it is first used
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
          await Promise.all([queues.close(), logs.close()])
          waits.close()
          connection.close()
        },
      }
    },
  }
}
