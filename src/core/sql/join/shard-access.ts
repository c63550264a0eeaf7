/**
 * What other features know of `shards`, without loading them.
 */
import type { Database, DatabaseTransactionOptions } from '../../ports/transaction.ts'
import { processWide } from '../../runtime/modules/process-wide.ts'

export interface ShardAccess {
  /** The primaries. */
  readonly databases: readonly Database<unknown>[]
  /** As `shard(key).transaction()`, and tells the work which of `databases` it runs in. */
  transaction(
    key: unknown,
    work: (tx: unknown, database: Database<unknown>) => unknown,
    options: DatabaseTransactionOptions,
  ): Promise<unknown>
}

/** By the object that `shards()` returns. */
export const shardAccess: WeakMap<object, ShardAccess> = processWide(
  'shards.access',
  () => new WeakMap(),
)

/** The results of `pool()` and `shard(key)`, which cannot hold Holdfast's tables or prepare a transaction. */
export const shardViews: WeakSet<object> = processWide('shards.views', () => new WeakSet())

export const isShardView = (database: unknown): boolean =>
  shardViews.has(Object(database).underlyingClient?.() ?? database)
