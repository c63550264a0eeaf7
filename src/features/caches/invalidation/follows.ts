/**
 * Removes the entries of a cache whose rows have changed. A batch is repeated until the engine has taken it.
 */
import { errorFields } from '../../../core/errors/describe-error.ts'
import { openOnce } from '../../../core/runtime/lifecycle/open-once.ts'
import { settledWithin } from '../../../core/runtime/sleep.ts'
import type { Batch } from '../../table-changes/change-log.ts'
import type { CacheContext } from '../context.ts'
import { tagPrefix, toKeyText, toTagKey } from '../entries/keys.ts'
import { isLoadOfFollower } from '../load-slots.ts'
import type { SharedTier } from '../shared-tier.ts'
import type { Mapping } from './follow-option.ts'
import type { Remove } from './removal.ts'
import { keysToRemove } from './spellings.ts'

export interface Followers {
  start(): Promise<void>
  /** Whether there is evidence that entries are stale, or the caller must not see one that is about to be removed. */
  mustReadSource(): boolean
  /** Whether the caller may then get a value that another has just read from the source. */
  mayShareLoads(): boolean
  /** Resolves after `stopping`, once other processes can take over. Never rejects. */
  drain(): Promise<unknown>
}

interface FollowerParts {
  readonly shared: SharedTier
  readonly stopping: AbortSignal
  readonly remove: Remove
  clear(): Promise<void>
}

/** The start waits this long for changes that were made while no process ran. */
const firstPollMs = 2_000

/** The tags that every entry of a following cache gets, if a reset cannot clear its store. */
export const resetTagsOf = async (shared: SharedTier): Promise<readonly string[]> =>
  (await shared.open()).clear ? [] : [`${tagPrefix}reset`]

export function createFollowers(
  { node, name }: CacheContext,
  mappings: readonly Mapping[],
  { shared, stopping, remove, clear }: FollowerParts,
): Followers {
  const { runtime, observer } = node
  const keySubject = `key from follows of the cache "${name}"`

  function storedKeysOf(mapping: Mapping, columns: readonly string[]): string[] {
    const { source, key, tag } = mapping
    const rowKey = source.hasListKey ? columns : (columns[0] as string)
    const keys = key ? [key(rowKey)].flat() : []
    const stored = keys.flatMap((one) => keysToRemove(runtime, mapping, toKeyText(keySubject, one)))
    const tags = tag ? [tag(rowKey)].flat() : []
    return [...stored, ...tags.map((one) => toTagKey(runtime, name, one))]
  }
  function findStale(own: readonly Mapping[], { changes }: Batch): readonly string[] | 'all' {
    if (changes.some(({ kind }) => kind === 'reset')) return 'all'
    try {
      return changes.flatMap(({ key = [] }) => own.flatMap((mapping) => storedKeysOf(mapping, key)))
    } catch (error) {
      observer.event('cacheFollowsFailed', { cache: name, ...errorFields(error) })
      return 'all'
    }
  }
  async function reset(): Promise<void> {
    const tagKeys = await resetTagsOf(shared)
    await (tagKeys.length > 0 ? remove(tagKeys) : clear())
  }

  /** The tables whose changes are being applied too late. */
  const behind = new Set<unknown>()
  const followers = [...new Set(mappings.map(({ source }) => source))].map((source) => {
    const own = mappings.filter((mapping) => mapping.source === source)
    function apply(batch: Batch): Promise<void> {
      const stale = findStale(own, batch)
      return stale === 'all' ? reset() : remove(stale)
    }
    const onLag = (isBehind: boolean): void =>
      void (isBehind ? behind.add(source) : behind.delete(source))
    // Entries that were cached before the first start may be stale already.
    return openOnce(() =>
      source.follow({
        name: `cache ${node.namespace}/${name}`,
        start: 'reset',
        stopping,
        apply,
        onLag,
      }),
    )
  })

  return {
    mustReadSource: () => behind.size > 0 || isLoadOfFollower(mappings),
    mayShareLoads: () => !isLoadOfFollower(mappings),
    async start() {
      if (followers.length === 0) return
      const started = await Promise.all(followers.map((start) => start()))
      await settledWithin(
        runtime.timers,
        firstPollMs,
        Promise.all(started.map(({ firstPoll }) => firstPoll)),
      )
    },
    drain: () => Promise.all(followers.map(({ current }) => current?.ended)),
  }
}
