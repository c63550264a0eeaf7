/**
 * One replica of a shard as this process sees it, and anti-entropy between two: a copy replays the changes of another one
 * from its checkpoint on. The largest version of an id stands, so replay may repeat and go in both directions.
 */
import { errorFields, errorText } from '../../errors/describe-error.ts'
import { CapabilityMissingError, outcomeOf, UnavailableError } from '../../errors.ts'
import type { HoldfastNode } from '../../ports/node.ts'
import type {
  SearchShard,
  SearchStore,
  ShardDefinition,
  ShardReplication,
} from '../../ports/search/search-store.ts'
import { openOnce } from '../../runtime/lifecycle/open-once.ts'

export interface OpenedCopy {
  readonly shard: SearchShard
  /** It has caught up once since it was created. Until then it answers no search: it may replace a lost disk. */
  isFilled: boolean
}

export interface ShardCopy {
  /** It has not failed since it last caught up. */
  isInSync(): boolean
  markInSync(): void
  /** Opens the copy if need be. A failure takes it out of sync. */
  use<Value>(work: (opened: OpenedCopy) => Promise<Value>): Promise<Value>
}

/** The name of a checkpoint. No copy has it as its id. */
const filled = 'filled'
const pageLength = 100

export function shardCopy(
  { observer }: HoldfastNode,
  store: SearchStore,
  definition: ShardDefinition,
): ShardCopy {
  const { index, shard, copy, copies } = definition
  const isAlone = copies === 1 || store.capabilities.distributes
  const opened = openOnce(open)
  let isInSync = true

  async function open(): Promise<OpenedCopy> {
    try {
      const own = await store.open(definition)
      return {
        shard: own,
        isFilled: isAlone || filled in (await replicationOf(own).checkpoints()),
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
        if (isInSync && !isAlone) {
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
 * Brings `target` up to all `sources` that answer.
 * @param sourcesMin so many filled copies have every confirmed write between them.
 */
export async function catchUp(
  target: ShardCopy,
  sources: readonly ShardCopy[],
  sourcesMin: number,
  signal: AbortSignal,
): Promise<void> {
  // All goes to the copy that was opened here. If another one replaces it meanwhile, that begins anew.
  const opened = await target.use(async (opened) => opened)
  const own = replicationOf(opened.shard)
  const checkpoints = await target.use(() => own.checkpoints())

  async function replay(source: ShardCopy): Promise<boolean> {
    const { shard, isFilled } = await source.use(async (opened) => opened)
    const theirs = replicationOf(shard)
    let position = checkpoints[theirs.id] ?? 0
    for (;;) {
      signal.throwIfAborted()
      const changes = await source.use(() => theirs.changes(position, pageLength))
      if (changes.length === 0) return isFilled
      position = changes.at(-1)?.position ?? position
      await target.use(async () => {
        await Promise.all(changes.map((change) => opened.shard.apply(change)))
        await own.setCheckpoint(theirs.id, position)
      })
      if (changes.length < pageLength) return isFilled
    }
  }

  const results = await Promise.allSettled(sources.map(replay))
  const replayed = results.filter((result) => result.status === 'fulfilled')
  const filledCount = replayed.filter(({ value }) => value).length + (filled in checkpoints ? 1 : 0)
  if (replayed.length < sources.length && filledCount < sourcesMin) return
  if (!(filled in checkpoints)) await target.use(() => own.setCheckpoint(filled, 1))
  opened.isFilled = true
  target.markInSync()
}
