/**
 * The collections of a Redis server or a Redis Cluster, for `holdfast move`.
 */
import type { Collections } from '../../../ports/transfer/transfer.ts'
import type { Timers } from '../../../runtime/clock.ts'
import type { Runtime } from '../../../runtime/runtime.ts'
import type { RedisConnection } from '../client.ts'
import type { StoredSettings } from '../namespace/settings.ts'
import { redisJobCollection } from './jobs.ts'

/** With the connection, what the driver gives its stores. */
export interface RedisTransferContext {
  /** With the key prefix that applies. */
  readonly connection: RedisConnection
  readonly runtime: Runtime
  readonly timers: Timers
  readonly namespace: string
  readonly settings: StoredSettings
  /** Whether new topics and spaces of records are spread over slots. */
  readonly spreads: boolean
}

export function redisCollections(context: RedisTransferContext): Collections {
  return {
    jobs: redisJobCollection(context.connection, context.namespace),
    // queues and logs
    // records
  }
}
