/**
 * Splits ranges before any row moves, in three steps. The databases get the new buckets beside their parents, the map
 * names them, and the parents are retired. After each step every process can route, with the old map or the new.
 */
import { addBuckets, type Bucket, incrementVersion, readHoldings } from '../database/ownership.ts'
import type { Shard, Steps } from '../database/shard.ts'
import type { ShardMap } from '../map/shard-map.ts'
import { isRetired, type SplitPlan, saveSplits, splitPeer } from '../map/split-ranges.ts'
import { transition } from './mover-fence.ts'

/** @returns the map to write next. */
export async function addChildBuckets(
  shards: Iterable<Shard>,
  map: ShardMap,
  { parents, ...splits }: SplitPlan,
): Promise<ShardMap> {
  const first = splits.ranges.length - parents.length
  const owners = [...map.owners, ...parents.map((parent) => map.owners[parent] ?? '')]
  function* add(shard: Shard): Steps<void> {
    // A resharding that was cancelled after this step has left buckets that no map names.
    yield shard.sql(
      `DELETE FROM holdfast_shard_bucket WHERE scope = ? AND bucket >= ${first}`,
      shard.scope,
    )
    const children = [...owners.keys()].filter(
      (bucket) => bucket >= first && owners[bucket] === shard.name,
    )
    if (children.length > 0) yield addBuckets(shard, children, 'owned')
    yield incrementVersion(shard)
  }
  for (const shard of shards) await shard.write(add(shard))
  return { ...map, format: 2, splits, owners }
}

/** Safe to repeat. */
export async function retireParents(
  shards: Iterable<Shard>,
  { splits }: ShardMap,
  pauseMaxMs: number,
): Promise<void> {
  if (splits === undefined) return
  for (const shard of shards) {
    await shard.write(saveSplits(shard, splits))
    const buckets = [...(await readHoldings(shard)).buckets]
      .filter(([bucket, { state }]) => state === 'owned' && isRetired(splits, bucket))
      .map(([bucket]) => bucket)
    if (buckets.length === 0) continue
    function* forget(): Steps<void> {
      // The rows of a key that is listed under a bucket that has left would be deleted.
      for (const table of ['copied', 'change'])
        yield shard.sql(
          `DELETE FROM holdfast_shard_${table} WHERE scope = ? AND bucket IN (${buckets})`,
          shard.scope,
        )
      yield incrementVersion(shard)
    }
    const retired: Bucket = { state: 'left', peer: splitPeer, moveId: '' }
    await transition(shard, { ...retired, from: 'owned', buckets, pauseMaxMs }, forget())
  }
}
