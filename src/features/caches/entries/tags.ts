/**
 * Invalidation by tag. Each tag has a random version, stored as an entry of the cache. A tagged entry records the versions of
 * its tags, and is valid while all of them are still stored. Deleting a tag drops its version, so an engine that evicts a
 * version can only cause misses.
 *
 * A load knows its tags only when it ends, when a deleted tag may have a new version already. So a deletion is logged before it
 * drops the version, and a load reads the log after it has read the versions: either it sees the deletion, or its version is dropped.
 */
import { StoreBusyError } from '../../../core/errors/errors.ts'
import type { CacheAnswer, CacheChanges, CacheStore } from '../../../core/ports/data/cache-store.ts'
import { backoffMs } from '../../../core/runtime/backoff.ts'
import { sleep } from '../../../core/runtime/sleep.ts'
import type { CacheContext } from '../context.ts'
import { type TagVersions, tagVersionsOf } from '../entry.ts'
import { retainMaxMs } from '../options.ts'
import type { SharedTier } from '../shared-tier.ts'
import { reservedPrefix } from './keys.ts'

export interface TagPosition {
  readonly log: string | undefined
  /** The version of `anyTagKey`, where the store needs it. */
  readonly anyTag?: string
}

export interface Tags {
  /**
   * Returns the current versions, and creates or extends them so that they outlive an entry.
   * @param isWrite calls the store even if a circuit is open.
   */
  versions(keys: readonly string[], retainMs: number, isWrite?: boolean): Promise<TagVersions>
  /** Replaces each answer that has a deleted tag by a miss. It reads nothing for entries without tags. */
  filter(answers: readonly CacheAnswer[]): Promise<readonly CacheAnswer[]>
  /** A past position in the log of deletions, or `undefined` if the store has failed. */
  position(): Promise<TagPosition | undefined>
  mayBeDeletedSince(position: TagPosition | undefined, keys: readonly string[]): Promise<boolean>
  logDeletion(key: string): Promise<void>
}

/** In a store without a log of deletions, each of them drops this version, which serves as the position. */
const anyTagKey = `${reservedPrefix}any-tag`
/**
 * Where deletions drop `anyTagKey` although the cache's own log is readable, a deletion drops a second key with it, which
 * names the tag. A drop of `anyTagKey` alone may concern any tag.
 */
const deletedPrefix = `${reservedPrefix}deleted:`
const hasDeletionLog = (store: CacheStore): boolean =>
  store.changes !== undefined && !store.capabilities.lackedChanges
const hourMs = 3_600_000
/** Further writes of versions wait here, where the time limit of a call does not run. */
const renewalsMax = 400
const pollBackoff = { baseMs: 5, capMs: 200, jitter: 'equal' } as const

/** @param leaseMs the time limit of a call to the store. */
export function createTags(
  { node, name, stopped }: CacheContext,
  shared: SharedTier,
  leaseMs: number,
): Tags {
  const { clock, timers, random } = node.runtime
  const logSpace = reservedPrefix + name
  /**
   * A position in the log of deletions, for loads that begin now. An old one is safe, so it is dropped and read again
   * only after a use of tags. Loads without tags then pay nothing.
   */
  let position: Promise<TagPosition | undefined> | undefined
  /** The write in progress of each tag's version, which other callers wait for. */
  const renewals = new Map<string, Promise<string>>()
  /** Renewals are chained onto these in turn, so that at most `renewalsMax` run at a time. */
  const lanes: Promise<unknown>[] = []
  let renewalCount = 0

  /** Returns the tag's version, after creating or extending it if it would expire before an entry of `retainMs` does. */
  async function versionOf(key: string, retainMs: number, isWrite = false): Promise<string> {
    const staleMs = Math.min(retainMs + leaseMs, retainMaxMs - hourMs)
    for (let round = 1; ; round += 1) {
      const { value, leftMs } = await (isWrite
        ? shared.execute((store) => store.read(name, key), key)
        : shared.read(key))
      if (value !== undefined && leftMs > staleMs) return value
      if (round > 3 || !renewals.has(key)) break
      // Its result may predate a deletion that this caller has seen, or expire too soon, so the version is read again.
      await renewals.get(key)
    }
    const lane = renewalCount++ % renewalsMax
    const begin = () => renew(key, staleMs).finally(() => renewals.delete(key))
    const renewal = lanes[lane]?.then(begin, begin) ?? begin()
    lanes[lane] = renewal
    renewals.set(key, renewal)
    return renewal
  }

  /** Writes the version under the key's fill lease, or waits for the process that holds that lease. */
  async function renew(key: string, staleMs: number): Promise<string> {
    const deadlineMs = clock.monotonicMs() + 3 * leaseMs + 2_000
    for (let round = 1; clock.monotonicMs() < deadlineMs; round += 1) {
      const { value, leftMs, right } = await shared.read(key, { ttlMs: leaseMs, staleMs })
      if (right) {
        // A deletion revokes the lease, so this cannot restore a deleted version.
        const version = value ?? random.id('cache-tag')
        const keepMs = Math.min(2 * staleMs, retainMaxMs)
        if (await shared.execute((store) => store.fill(right, version, keepMs))) return version
      } else if (value !== undefined && leftMs > staleMs) return value
      await sleep(timers, backoffMs(pollBackoff, random, 'cache-wait', round), {
        signal: stopped,
      })
    }
    throw new StoreBusyError(`other writers kept a tag of the cache "${name}" busy; retry the call`)
  }

  async function readPosition(): Promise<TagPosition> {
    const store = await shared.open(true)
    if (hasDeletionLog(store)) return { log: (await shared.changes(logSpace))?.position }
    const [log, anyTag] = await Promise.all([
      store.changes && shared.changes(name),
      versionOf(anyTagKey, hourMs),
    ])
    return { log: log?.position, anyTag }
  }

  /** Returns the tags that were deleted since the position, or `all` if the store cannot tell which. */
  async function readDeletions({ log, anyTag }: TagPosition): Promise<CacheChanges['keys']> {
    if (anyTag === undefined) return (await shared.changes(logSpace, log))?.keys ?? 'all'
    if ((await shared.read(anyTagKey)).value === anyTag) return []
    const changed = (log !== undefined && (await shared.changes(name, log))?.keys) || 'all'
    if (changed === 'all') return 'all'
    const named = changed.filter((key) => key.startsWith(deletedPrefix))
    const hasUnnamed = named.length < changed.filter((key) => key === anyTagKey).length
    if (hasUnnamed) return 'all'
    return named.map((key) => key.slice(deletedPrefix.length))
  }

  /** The loads that end in one tick share a read, which begins after all of them have asked. */
  const nextReads = new Map<TagPosition, Promise<CacheChanges['keys']>>()
  function deletionsSince(since: TagPosition): Promise<CacheChanges['keys']> {
    const reading =
      nextReads.get(since) ??
      new Promise<void>((resolve) => timers.defer(resolve)).then(() => {
        nextReads.delete(since)
        return readDeletions(since)
      })
    nextReads.set(since, reading)
    return reading
  }

  return {
    versions: (keys, retainMs, isWrite) =>
      Promise.all(keys.map(async (key) => [key, await versionOf(key, retainMs, isWrite)] as const)),
    async filter(answers) {
      const recorded = answers.map(({ value }) => tagVersionsOf(value) ?? [])
      const keys = [...new Set(recorded.flat().map(([key]) => key))]
      if (keys.length === 0) return answers
      // The tags of a single entry share a batch with those of other callers.
      const stored = await (answers.length === 1
        ? Promise.all(keys.map((key) => shared.read(key)))
        : shared.readAll(keys))
      const current = new Map(keys.map((key, index) => [key, stored[index]?.value]))
      return answers.map((answer, index) => {
        if (recorded[index]?.every(([key, version]) => current.get(key) === version)) return answer
        position = undefined
        return { leftMs: 0 }
      })
    },
    position() {
      position ??= readPosition().catch(() => undefined) // the shared tier reports it
      return position
    },
    async mayBeDeletedSince(since, keys) {
      position = undefined
      if (since === undefined) return true
      const deleted = await deletionsSince(since)
      return deleted === 'all' || keys.some((key) => deleted.includes(key))
    },
    async logDeletion(key) {
      await shared.execute((store) =>
        hasDeletionLog(store)
          ? store.drop(logSpace, [key])
          : store.drop(name, store.changes ? [anyTagKey, deletedPrefix + key] : [anyTagKey]),
      )
      position = undefined
    },
  }
}
