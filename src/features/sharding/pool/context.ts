/**
 * What the sessions of one pool share, and how they get real connections.
 */
import { DeadlineExceededError } from '../../../core/errors/errors.ts'
import type { BranchDatabase, BranchStore } from '../../../core/ports/database-store.ts'
import type { DatabaseSession } from '../../../core/ports/transaction.ts'
import type { OpenOnce } from '../../../core/runtime/lifecycle/open-once.ts'
import { type Shard, shardError } from '../database/shard.ts'
import type { Router } from '../map/router.ts'
import type { ShardSet } from '../map/shard-map.ts'
import type { SqlClient } from '../sql/pool/types.ts'
import type { Parse } from '../sql/syntax/tree.ts'

export type Connection = DatabaseSession<unknown>

export interface PoolContext {
  readonly set: ShardSet
  readonly open: OpenOnce<Router>
  readonly parser: OpenOnce<Parse>
  readonly engine: 'postgres' | 'mysql'
  readonly client: SqlClient
  readonly isAtomic: boolean
  readonly forMigrations: boolean
  /** Whether its sessions return the plan of each statement, and run none. */
  readonly isExplaining?: boolean
  hasRunDdl?: boolean
  journalCheck?: Promise<void> | undefined
  /** The default database, or else the first. */
  readonly home: Shard
  /** Buckets that the last fence found in a move. Their writes skip the attempt in one round trip. */
  readonly movingBuckets: Set<number>
  /** Of the real connections, once it is known. */
  defaultIsolation?: string
}

const stores = new WeakMap<Shard, BranchStore<unknown> | undefined>()

export function branchStoreOf({ node }: ShardSet, shard: Shard): BranchStore<unknown> | undefined {
  if (!stores.has(shard)) {
    const store = (shard.database as Partial<BranchDatabase<unknown>>).branches?.(node.runtime)
    stores.set(shard, store?.prepares ? store : undefined)
  }
  return stores.get(shard)
}

/**
 * @param holdsAnother whether the session has a connection already. The holders of this pool may be waiting for that one, so it
 * then gets an extra connection if the pool stays full.
 */
export async function connect(
  set: ShardSet,
  shard: Shard,
  holdsAnother: boolean,
): Promise<Connection> {
  try {
    if (!holdsAnother) return await shard.database.session()
    const connecting = branchStoreOf(set, shard)?.session?.('unbounded') ?? shard.database.session()
    return await new Promise((resolve, reject) => {
      const timer = set.node.runtime.timers.schedule(set.timeoutMs, () => {
        connecting.then((late) => late.release(true), reject)
        const message = `the pool of "${shard.name}" had no connection for ${set.timeoutMs} ms`
        reject(new DeadlineExceededError('not-applied', message))
      })
      void connecting.then(resolve, reject).finally(() => timer.cancel())
    })
  } catch (error) {
    throw shardError(shard.name, error)
  }
}
