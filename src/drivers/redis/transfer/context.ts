/**
 * What the collections of a Redis server or a Redis Cluster work with.
 */
import type { Timers } from '../../../runtime/clock.ts'
import type { Runtime } from '../../../runtime/runtime.ts'
import type { RedisConnection } from '../client.ts'
import type { StoredSettings } from '../namespace/settings.ts'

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
