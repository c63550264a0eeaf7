/**
 * Redis as a driver for `holdfast()`: `leases: redis('redis://localhost')`.
 */

import { CapabilityMissingError } from '../../core/errors/errors.ts'
import { requireBoolean, requireInteger, requireObject } from '../../core/options/arguments.ts'
import { type MigrateOption, migrateOption } from '../../core/options/migrate-option.ts'
import { checkOptionNames, optionNames } from '../../core/options/option-names.ts'
import type { Driver } from '../../core/ports/driver.ts'
import { locationOf } from '../shared/connection/location.ts'
import { driverOutages } from '../shared/connection/outages.ts'
import { noClientError } from '../shared/connection/url.ts'
import { withExistingLocks } from '../shared/coordination/existing-locks.ts'
import {
  checkExistingNames,
  type ExistingLock,
  parseExistingLocks,
} from '../shared/coordination/existing-options.ts'
import { redisCache } from './cache/cache.ts'
import type { RedisClient } from './client.ts'
import { isClusterClient, type RedisClusterClient } from './cluster/clients.ts'
import { clusterRecords } from './cluster/records.ts'
import { redisJobs } from './jobs/jobs.ts'
import { redisLeases } from './leases.ts'
import { redisLogs } from './logs/logs.ts'
import { diagnoseNamespace, listNamespaces, openNamespace } from './namespace/open.ts'
import { refuseNewWork } from './namespace/persistence.ts'
import { redisQueues } from './queues.ts'
import { redisRates } from './rates/rates.ts'
import { redisRecords } from './records.ts'
import { redissonFormat } from './redisson/format.ts'
import { redissonLeases } from './redisson/leases.ts'
import { redisRegistry } from './registry.ts'
import { createClientSource } from './server/client-source.ts'
import { requireRecentClient } from './server/client-versions.ts'
import { withReplicaAcks } from './server/confirmed-leases.ts'

export interface RedisOptions extends MigrateOption {
  /**
   * Accepts jobs, messages and transactions in production on a server with neither an append-only file nor a replica. Its
   * crash erases all since the last snapshot.
   * @defaultValue false
   */
  readonly acceptDataLoss?: boolean
  /**
   * The number of replicas that must acknowledge each grant and renewal of a lease, 0 to 100. It costs two more round
   * trips, and no lock is granted while fewer replicas answer. Other ports do not wait for replicas. Not available on a
   * Redis Cluster.
   * @defaultValue 0
   */
  readonly confirmedBy?: number
  /**
   * Maps the name in `lock(node, name)` to a lock that other programs take with Redisson's `getLock`. Such a lock needs
   * `fence: false`. Your client's `keyPrefix` is not added to its keys.
   * @defaultValue no lock is shared
   */
  readonly existing?: Readonly<Record<string, ExistingLock<'redisson'>>>
}

const knownOptions = optionNames<RedisOptions>(
  { acceptDataLoss: true, confirmedBy: true, existing: true, migrate: true },
  { replicas: 'confirmedBy' },
)

type ServerDriver = Driver<
  'leases' | 'registry' | 'records' | 'queues' | 'logs' | 'cache' | 'rates' | 'jobs'
>

/**
 * Creates a driver for Redis (6.2 or newer) or Valkey: one server, the primary of a Sentinel group, or a cluster. It
 * serves every port but `search` and `database`. A failover can lose the last writes.
 * @param client A `redis://` or `rediss://` URL, which needs the package `ioredis` or `redis`, or your client of
 * either. The driver opens its own connections and closes them when the node stops. Your client stays open.
 * @example
 * const shop = holdfast({ namespace: 'shop', otherwise: redis('redis://localhost:6379') })
 */
export function redis(client: string | RedisClient, options?: RedisOptions): ServerDriver
/** Creates a driver for a Redis Cluster. It serves the same ports, and spreads their data over the primaries. */
export function redis(
  client: RedisClusterClient,
  options?: Omit<RedisOptions, 'confirmedBy'>,
): ServerDriver
/** Takes a URL or any client. The compiler reports mistakes against this last signature. */
export function redis<Client>(
  client: Client extends string | RedisClient ? Client : RedisClusterClient,
  options?: Client extends string | RedisClient ? RedisOptions : Omit<RedisOptions, 'confirmedBy'>,
): ServerDriver
export function redis(
  client: string | RedisClient | RedisClusterClient,
  options: RedisOptions = {},
): ServerDriver {
  const candidate: Partial<RedisClient> = Object(client)
  requireRecentClient(candidate)
  if (typeof client !== 'string' && (!candidate.duplicate || !candidate.subscribe)) {
    throw noClientError(
      'client of redis()',
      client,
      'a client of ioredis or node-redis, or a redis:// URL',
    )
  }
  requireObject('options of redis()', options)
  const { acceptDataLoss = false, confirmedBy = 0 } = options
  requireBoolean('acceptDataLoss', acceptDataLoss)
  requireInteger('confirmedBy', confirmedBy, 0, 100)
  const migrate = migrateOption(options)
  const existing = parseExistingLocks(redissonFormat, options.existing)
  const isCluster = typeof client !== 'string' && isClusterClient(client)
  if (isCluster && confirmedBy > 0) throw confirmedByError(confirmedBy)
  const source = createClientSource('redis()', client)
  const loadTarget = async () => ({ client: await source.load(), keyPrefix: source.keyPrefix })
  return {
    name: isCluster ? 'redis-cluster' : 'redis',
    location: locationOf(client),
    offers: {
      leases: true,
      registry: true,
      records: true,
      queues: true,
      logs: true,
      cache: true,
      rates: true,
      jobs: true,
    },
    examine: async (context) => diagnoseNamespace(await loadTarget(), context),
    namespaces: async (context) => listNamespaces(await loadTarget(), context),
    transfer: async (context) =>
      (await import('./transfer/open.ts')).redisTransfer(await loadTarget(), context, migrate),
    async open(context) {
      checkOptionNames(context, 'redis()', options, knownOptions)
      checkExistingNames(context, redissonFormat, options.existing)
      const { runtime, namespace } = context
      const { timers } = runtime
      const { outages, close: closeOutages } = driverOutages(context)
      const opened = await openNamespace(await loadTarget(), context, {
        timers,
        outages,
        migrate,
        acceptDataLoss,
      })
      const { connection, settings, spreads, migrations } = opened
      if (connection.isCluster && confirmedBy > 0) {
        opened.close()
        throw confirmedByError(confirmedBy)
      }
      const storeOptions = { runtime, timers, namespace, settings, spreads }
      const queues = redisQueues(connection, storeOptions)
      const logs = redisLogs(connection, storeOptions)
      const leases = withExistingLocks(redisLeases(connection, storeOptions), existing, () =>
        redissonLeases(opened.unprefixed, runtime),
      )
      const records = (connection.isCluster ? clusterRecords : redisRecords)(
        connection,
        storeOptions,
      )
      const workStores = { queues, logs, records, jobs: redisJobs(connection, storeOptions) }
      const waitConnection = connection.duplicate()
      const stopErrorReports = source.reportErrors(outages('your Redis client'))
      return {
        leases:
          confirmedBy > 0
            ? withReplicaAcks(leases, waitConnection, { namespace, confirmedBy })
            : leases,
        registry: redisRegistry(connection, storeOptions),
        ...(opened.refusesWork ? refuseNewWork(workStores, connection, namespace) : workStores),
        cache: redisCache(connection, storeOptions),
        rates: redisRates(connection, storeOptions),
        migrations,
        moveMark: opened.moveMark,
        async close() {
          closeOutages()
          stopErrorReports()
          await Promise.all([queues.close(), logs.close()])
          waitConnection.close()
          opened.close()
        },
      }
    },
  }
}

function confirmedByError(confirmedBy: number): Error {
  return new CapabilityMissingError(
    `confirmedBy is ${confirmedBy}; expected 0 on a Redis Cluster, where this driver does not wait for replicas`,
  )
}
