/**
 * The context that the Redis collections of `holdfast move` share.
 */
import type { Timers } from '../../../core/runtime/clock.ts'
import type { Runtime } from '../../../core/runtime/runtime.ts'
import type { RedisConnection } from '../client.ts'
import type { StoredSettings } from '../namespace/settings.ts'

/** The connection, and the options that the driver passes to its stores. */
export interface RedisTransferContext {
  /** A connection that adds the effective key prefix. */
  readonly connection: RedisConnection
  readonly runtime: Runtime
  readonly timers: Timers
  readonly namespace: string
  readonly settings: StoredSettings
  /** Whether new topics and record spaces are sharded across slots. */
  readonly spreads: boolean
}
