/**
 * Redis as a driver for `holdfast()`: `leases: redis(client)`.
 */

import { CapabilityMissingError, InvalidArgumentError } from '../../errors.ts'
import { requireGiven, requireInteger, shownValue } from '../../ports/arguments.ts'
import type { Driver } from '../../ports/driver.ts'
import { redisCache } from './cache/cache.ts'
import { type RedisClient, redisConnection } from './client.ts'
import type { RedisClusterClient } from './cluster/clients.ts'
import { clusterConnection } from './cluster/connection.ts'
import { redisLeases } from './leases.ts'
import { redisLogs } from './logs/logs.ts'
import { redisQueues } from './queues.ts'
import { redisRates } from './rates/rates.ts'
import { redisRecords } from './records.ts'
import { redisRegistry } from './registry.ts'
import { confirmedLeases } from './server/confirmed-leases.ts'
import { checkServer } from './server/preflight.ts'

export interface RedisOptions {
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
export function redis(client: RedisClusterClient): Driver<'leases'>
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
  if (!('slots' in client)) return onServer(client, confirmedBy)
  if (confirmedBy === 0) return onCluster(client)
  throw new CapabilityMissingError(
    `confirmedBy is ${confirmedBy}; expected 0 on a Redis Cluster, where this driver does not wait for replicas`,
  )
}

function onCluster(client: RedisClusterClient): Driver<'leases'> {
  return {
    name: 'redis-cluster',
    offers: { leases: true },
    async open({ runtime, namespace }) {
      const connection = clusterConnection(client, { timers: runtime.timers })
      await checkServer(connection, namespace).catch((error: unknown) => {
        connection.close()
        throw error
      })
      const leases = redisLeases(connection, { runtime, namespace })
      return { leases, close: async () => connection.close() }
    },
  }
}

function onServer(client: RedisClient, confirmedBy: number): ServerDriver {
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
    async open({ runtime, namespace, ports }) {
      const { timers } = runtime
      const connection = redisConnection(client, { timers })
      const mayEvict = ports?.every((port) => port === 'cache')
      await checkServer(connection, namespace, mayEvict).catch((error: unknown) => {
        connection.close()
        throw error
      })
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
        async close() {
          await Promise.all([queues.close(), logs.close()])
          waits.close()
          connection.close()
        },
      }
    },
  }
}
