/**
 * Support for the cluster clients of ioredis and node-redis. The driver uses them only to find a first server and to copy
 * their options. It sends no store commands through them, because they resend a command whose reply was lost.
 */

import { errorMessage } from '../../../core/errors/describe-error.ts'
import { UnavailableError } from '../../../core/errors/errors.ts'
import type { Timers } from '../../../core/runtime/clock.ts'
import { guardedCall } from '../../../core/runtime/lifecycle/guarded-call.ts'
import { scheduleTimeout } from '../../../core/runtime/sleep.ts'
import type { IoredisClient, NodeRedisClient, ServerClient } from '../server/client-types.ts'
import { toRedisError } from '../server/errors.ts'
import { destroyNodeRedis } from '../server/link.ts'

/** The part of `Cluster` of ioredis used here. */
export interface IoredisCluster {
  readonly slots: unknown
  readonly options?: { readonly redisOptions?: object | undefined }
  duplicate(startupNodes: [], options: object): IoredisCluster
  connect(): Promise<void>
  nodes(role: 'master'): readonly IoredisClient[]
  on(event: string, listener: (error: unknown) => void): unknown
  disconnect(): void
}

/** The part of `createCluster()` of node-redis used here. */
export interface NodeRedisCluster {
  readonly slots: unknown
  readonly masters: readonly object[]
  duplicate(options: object): NodeRedisCluster
  connect(): Promise<unknown>
  nodeClient(server: never): unknown
  on(event: string, listener: (error: unknown) => void): unknown
  /** Version 4 has `disconnect` instead. */
  destroy?(): void
}

export type RedisClusterClient = IoredisCluster | NodeRedisCluster

/** A client through which a cluster is discovered: a cluster client, or a client of one of its servers. */
export type ClusterEntry = RedisClusterClient | IoredisClient | NodeRedisClient

export const isClusterClient = (client: object): client is RedisClusterClient => 'slots' in client

export interface Address {
  readonly host: string
  readonly port: number
}
type AddressMap = Readonly<Record<string, Address>> | ((announced: string) => Address | undefined)

const discoveryTimeoutMs = 5_000

/**
 * @returns a closed client of one server that answered, with the user's credentials and TLS options.
 * @throws {UnavailableError | ConfigurationError}
 */
export async function findSeedClient(
  cluster: ClusterEntry,
  timers: Timers,
): Promise<IoredisClient | NodeRedisClient> {
  if (!isClusterClient(cluster)) return cluster
  const clone =
    'nodes' in cluster
      ? cluster.duplicate([], {
          lazyConnect: true,
          clusterRetryStrategy: null,
          enableReadyCheck: false,
          shardedSubscribers: false,
          redisOptions: { ...cluster.options?.redisOptions, enableReadyCheck: false },
        })
      : cluster.duplicate({ minimizeConnections: true, clientSideCache: undefined })
  let fail: (error: unknown) => void = () => {}
  const timer = scheduleTimeout(timers, discoveryTimeoutMs, () =>
    fail(new Error('no server answered')),
  )
  for (const event of ['error', 'node error', 'node-error']) {
    // Waiting does not fix a configuration error, such as a wrong password.
    clone.on(event, (error) => toRedisError(error).outcome === 'invalid' && fail(error))
  }
  try {
    return await new Promise((resolve, reject) => {
      fail = reject
      findReachablePrimary(clone).then(resolve, reject)
    })
  } catch (cause) {
    const error = toRedisError(cause)
    if (error.outcome === 'invalid') throw error
    throw new UnavailableError(`the Redis Cluster could not be reached: ${errorMessage(cause)}`, {
      cause,
    })
  } finally {
    timer.cancel()
    if ('nodes' in clone) clone.disconnect()
    else
      guardedCall(
        () => destroyNodeRedis(clone),
        () => {},
      )
  }
}

async function findReachablePrimary(
  clone: RedisClusterClient,
): Promise<IoredisClient | NodeRedisClient> {
  await clone.connect()
  if ('nodes' in clone) {
    return Promise.any(
      clone.nodes('master').map((primary) => primary.call('PING').then(() => primary)),
    )
  }
  return Promise.any(
    clone.masters.map((primary) => clone.nodeClient(primary as never) as NodeRedisClient),
  )
}

/** Duplicates `seed` for the server that announces this address, applying the user's `natMap` or `nodeAddressMap`. */
export function createClientFor(
  cluster: ClusterEntry,
  seed: IoredisClient | NodeRedisClient,
  announced: Address,
): ServerClient {
  const { options, _options } = cluster as {
    readonly options?: { readonly natMap?: AddressMap }
    readonly _options?: { readonly nodeAddressMap?: AddressMap }
  }
  const map = options?.natMap ?? _options?.nodeAddressMap
  const name = `${announced.host}:${announced.port}`
  const { host, port } = (typeof map === 'function' ? map(name) : map?.[name]) ?? announced
  // A server that announces no host is on the same host as the server that was queried.
  const address = host ? { host, port } : { port }
  if ('call' in seed) return seed.duplicate({ ...address, lazyConnect: true })
  return seed.duplicate({ url: undefined, socket: { ...seed.options?.socket, ...address } })
}
