/**
 * Another process can shard a table that this one takes for unsharded. So the pool reads the map again while it uses such tables.
 */

import { ClosedError } from '../../../core/errors/errors.ts'
import { trackOutage } from '../../../core/runtime/lifecycle/outage.ts'
import { settledWithin } from '../../../core/runtime/sleep.ts'
import { findMap, mapLeaseMs, type ShardMap, type ShardSet } from '../map/shard-map.ts'
import { unsupportedSql } from '../sql/refusal.ts'

export interface StoredTables {
  /** The physical tables, if the map has this table as a sharded one, or is getting it. */
  storedTables(table: string): readonly string[]
  /** Whether the map gives this database buckets, and with them the changes of broadcast tables. */
  isStoredOwner(database: string): boolean
  /** Renews the lease of both. While the map cannot be read, the last one stays in use. */
  refreshTables(): Promise<void> | undefined
}

export const unlistedRefusal = (table: string): Error =>
  unsupportedSql(
    `Another process shards or broadcasts ${table}, so it is not only in the default database`,
    'Add it to "tables" or "broadcast" in this process too',
  )

/** For a statement in the default database. @param table a broadcast table that it uses. */
export async function requireCurrentCopy(
  router: StoredTables & { readonly set: ShardSet },
  table: string | undefined,
): Promise<void> {
  const { defaultDatabase } = router.set
  if (table === undefined || defaultDatabase === undefined) return
  await router.refreshTables()
  if (router.isStoredOwner(defaultDatabase)) return
  throw unsupportedSql(
    `The statement needs the default database, which has no buckets and so no current copy of ${table}`,
    `Read ${table} in a statement of its own, or move a bucket to "${defaultDatabase}"`,
  )
}

export function watchTables(set: ShardSet, first: ShardMap): StoredTables {
  const { clock, timers } = set.node.runtime
  let outage: ReturnType<typeof trackOutage> | undefined
  let map = first
  let readAtMs = Number.NEGATIVE_INFINITY
  /** Resolves early if the read is slow, so only the first statements wait for it. */
  let reading: Promise<void> | undefined
  let hasFailed = false

  async function read(): Promise<void> {
    const startMs = clock.monotonicMs()
    outage ??= trackOutage(set.node, { task: `refresh of the map of the shards "${set.name}"` })
    try {
      map = (await findMap(set))?.map ?? map
      hasFailed = false
      outage.recovered()
    } catch (error) {
      hasFailed = true
      if (!(error instanceof ClosedError)) outage.failed(error)
    }
    readAtMs = startMs
    reading = undefined
  }

  return {
    storedTables: (name) =>
      map.tableShards?.find(({ table }) => table === name)?.names ?? [
        ...map.tables.flatMap(([table, keys]) => (table === name && keys.length > 0 ? table : [])),
        ...(map.pendingTables?.filter((table) => table === name) ?? []),
      ],
    isStoredOwner: (database) => map.owners.includes(database),
    refreshTables() {
      const ageMs = clock.monotonicMs() - readAtMs
      if (ageMs >= mapLeaseMs / 2) reading ??= settledWithin(timers, mapLeaseMs, read())
      return ageMs < mapLeaseMs || hasFailed ? undefined : reading
    },
  }
}
