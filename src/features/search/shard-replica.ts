/**
 * One replica of a shard as this process sees it, and anti-entropy between replicas. A replica replays another's changes from
 * its checkpoint. The highest version of an id wins, so replay may repeat and run in both directions.
 */
import { errorFields, errorText } from '../../core/errors/describe-error.ts'
import { CapabilityMissingError, outcomeOf, UnavailableError } from '../../core/errors/errors.ts'
import type { HoldfastNode } from '../../core/ports/node.ts'
import type {
  SearchShard,
  SearchStore,
  ShardDefinition,
  ShardReplication,
} from '../../core/ports/search/search-store.ts'
import { openOnce } from '../../core/runtime/lifecycle/open-once.ts'

export interface ShardsContext {
  readonly node: HoldfastNode
  readonly store: SearchStore
  /** After it, no shard is opened, which could create a dropped index again. */
  readonly signal: AbortSignal
}

export interface OpenedReplica {
  readonly shard: SearchShard
  /**
   * Whether the replica has caught up once since its creation. Until then it serves no searches, because it may be replacing a
   * lost disk.
   */
  isFilled: boolean
}

export interface ShardReplica {
  /** Returns whether the replica has not failed since it last caught up. */
  isInSync(): boolean
  markInSync(): void
  /** Opens the replica if necessary. A failure marks it as out of sync. */
  use<Value>(work: (opened: OpenedReplica) => Promise<Value>): Promise<Value>
}

/** The name of a checkpoint that cannot clash with a replica's id. */
const filledMarker = 'filled'
const pageLength = 100

export function createShardReplica(
  { node: { observer }, store, signal }: ShardsContext,
  definition: ShardDefinition,
): ShardReplica {
  const { index, shard, copy, copies } = definition
  const isAlone = copies === 1 || store.capabilities.distributes
  const opened = openOnce(open)
  let isInSync = true

  async function open(): Promise<OpenedReplica> {
    if (signal.aborted) throw new UnavailableError(`shard ${index}/${shard} was closed`)
    try {
      const handle = await store.open(definition)
      return {
        shard: handle,
        isFilled: isAlone || filledMarker in (await replicationOf(handle).checkpoints()),
      }
    } catch (cause) {
      if (outcomeOf(cause) !== 'unknown') throw cause
      // No document was sent yet.
      throw new UnavailableError(
        `shard ${index}/${shard} could not be opened: ${errorText(cause)}`,
        { cause },
      )
    }
  }

  return {
    isInSync: () => isInSync,
    markInSync() {
      if (!isInSync) observer.event('searchCopyRecovered', { index, shard, copy })
      isInSync = true
    },
    async use(work) {
      const used = opened()
      try {
        return await work(opened.current ?? (await used))
      } catch (error) {
        opened.forget(used)
        if (isInSync && !isAlone && !signal.aborted) {
          isInSync = false
          observer.event('searchCopyLost', { index, shard, copy, ...errorFields(error) })
        }
        throw error
      }
    },
  }
}

function replicationOf({ replication }: SearchShard): ShardReplication {
  if (replication !== undefined) return replication
  throw new CapabilityMissingError('a search engine has no replication; expected `copies: 1` on it')
}

/**
 * Brings `target` up to date with all `sources` that respond.
 * @param sourcesMin how many caught-up replicas together hold every confirmed write.
 */
export async function catchUp(
  target: ShardReplica,
  sources: readonly ShardReplica[],
  sourcesMin: number,
  signal: AbortSignal,
): Promise<void> {
  // All changes go to the replica that is opened here. If another replaces it meanwhile, that one starts over.
  const opened = await target.use(async (opened) => opened)
  const targetLog = replicationOf(opened.shard)
  const checkpoints = await target.use(() => targetLog.checkpoints())

  /** @returns whether the source had itself caught up, so that it counts towards `sourcesMin`. */
  async function replay(source: ShardReplica): Promise<boolean> {
    const { shard, isFilled } = await source.use(async (opened) => opened)
    const sourceLog = replicationOf(shard)
    let position = checkpoints[sourceLog.id] ?? 0
    for (;;) {
      signal.throwIfAborted()
      const changes = await source.use(() => sourceLog.changes(position, pageLength))
      if (changes.length === 0) return isFilled
      position = changes.at(-1)?.position ?? position
      await target.use(async () => {
        await Promise.all(changes.map((change) => opened.shard.apply(change)))
        await targetLog.setCheckpoint(sourceLog.id, position)
      })
      if (changes.length < pageLength) return isFilled
    }
  }

  const results = await Promise.allSettled(sources.map(replay))
  const replayed = results.filter((result) => result.status === 'fulfilled')
  const filledCount =
    replayed.filter(({ value }) => value).length + (filledMarker in checkpoints ? 1 : 0)
  if (replayed.length < sources.length && filledCount < sourcesMin) return
  if (!(filledMarker in checkpoints))
    await target.use(() => targetLog.setCheckpoint(filledMarker, 1))
  opened.isFilled = true
  target.markInSync()
}
