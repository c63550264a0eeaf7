/**
 * The in-process tier of a cache. Entries expire on access, without timers.
 *
 * An invalidation can overtake a read of the same key. So it leaves a tombstone with the current `tick`, a counter that
 * orders events in this process, and the result of a read that was requested before that tick is not cached.
 *
 * An entry may be served only while this process is known to follow the invalidations. There are three ways to know:
 *
 * - The store polls a change log. Each successful poll confirms all entries. Without one, an entry is served for
 *   `outageMs` after it was read or last confirmed.
 * - The store reports no polls, and invalidates everything during an outage. A timer then detects a pause of this
 *   process.
 * - The tier is coherent (MESI), and `isReadable` checks the key's lease.
 */
import type { CachePolls } from '../../core/ports/data/cache-store.ts'
import type { Timer } from '../../core/runtime/clock.ts'
import type { CacheContext } from './context.ts'
import { tagPrefix } from './entries/keys.ts'
import { tagVersionsOf } from './entry.ts'
import { createBoundedMap, type Eviction, entryBytes } from './eviction.ts'
import { hashKey } from './hash-key.ts'
import { shareValue } from './shared-value.ts'

/** The store will never take the value, cannot take it now, or was not asked because its entries are stale. */
export type Unstored = 'refused' | 'unavailable' | 'bypassed'

export interface NearTier<Value> {
  size(): number
  get(key: string): Promise<Value> | undefined
  /** Like `get`, but only for a value that was set as `bypassed`. */
  getBypassed(key: string): Promise<Value> | undefined
  /**
   * @param requestedAt a `tick` from before the value was requested.
   * @param requestedMs the monotonic time of that tick.
   * @param unstored why the store does not have the value.
   */
  set(
    key: string,
    value: Value,
    text: string,
    untilMs: number,
    requestedAt: number,
    requestedMs?: number,
    unstored?: Unstored,
  ): void
  readonly polls: CachePolls
  invalidate(keys: readonly string[] | 'all'): void
}

interface NearEntry<Value> {
  /** A resolved promise, so that a hit allocates nothing, or a function if each caller needs parts of its own. */
  readonly result: Promise<Value> | (() => Promise<Value>)
  readonly untilMs: number
  readonly requestedAt: number
  /** Until then it needs no confirmation. */
  readonly recentUntilMs: number
  readonly tagSlots: readonly number[] | undefined
  readonly isBypassed: boolean
}

/** Keys share tombstones by their hash, which bounds the memory. A power of two. */
const tombstonesMax = 1_024
const tombstoneOf = (key: string): number => hashKey(key) & (tombstonesMax - 1)
/** Tags have more tombstones, because a collision removes entries. A power of two. */
const tagSlotsMax = 16_384
const tagSlotOf = (key: string): number => hashKey(key) & (tagSlotsMax - 1)

/** A process whose timers have not run for this long was paused, and has not followed the invalidations. */
const pauseMaxMs = 3_000

export function createNearTier<Value>(
  { node, counters, tick, stopped }: CacheContext,
  eviction: Eviction,
  decode: (text: string) => Promise<Value>,
  isReadable?: (key: string) => boolean,
): NearTier<Value> {
  const { clock, timers } = node.runtime
  const entries = createBoundedMap<NearEntry<Value>>(eviction, () => {
    counters.forUpdate().evictions += 1
  })
  const tombstones = new Float64Array(tombstonesMax)
  let tagTombstones: Float64Array | undefined
  const hasDeletedTag = ({ tagSlots, requestedAt }: NearEntry<Value>) =>
    tagSlots?.some((slot) => requestedAt < (tagTombstones?.[slot] ?? 0))
  /** Without polls: if the timer has not moved this on by then, the process was paused. */
  let trustedUntilMs = Number.POSITIVE_INFINITY
  const { outageMs = pauseMaxMs } = eviction
  /** When the latest poll began. */
  let polledMs = 0
  /** When the last successful poll began. All changes before then have been applied. */
  let confirmedMs = Number.NEGATIVE_INFINITY
  /** Until then all entries count as confirmed. It stays infinite for a store that reports no polls. */
  let confirmedUntilMs = Number.POSITIVE_INFINITY
  let timer: Timer | undefined
  function clear(): void {
    tombstones.fill(tick())
    if (entries.size > 0) entries.clear()
  }
  function watchForPause(): void {
    const nowMs = clock.monotonicMs()
    if (nowMs >= trustedUntilMs) clear()
    trustedUntilMs = nowMs + pauseMaxMs
    timer = timers.schedule(pauseMaxMs / 3, watchForPause, { background: true })
  }
  function toResult(value: Value, text: string): NearEntry<Value>['result'] {
    const sharing = shareValue(value)
    if (sharing === 'frozen') return Promise.resolve(value)
    return sharing === 'opaque' ? () => decode(text) : () => Promise.resolve(sharing() as Value)
  }
  function get(key: string): Promise<Value> | undefined {
    const entry = entries.get(key)
    if (entry === undefined || isReadable?.(key) === false) return undefined
    const nowMs = clock.monotonicMs()
    const isExpired = nowMs >= Math.min(entry.untilMs, trustedUntilMs)
    if (isExpired || (tagTombstones && hasDeletedTag(entry))) return void entries.delete(key)
    // An unconfirmed entry stays in memory, because the next successful poll confirms it again.
    if (nowMs >= confirmedUntilMs && nowMs >= entry.recentUntilMs) return undefined
    counters.forRead(key).nearHits += 1
    return typeof entry.result === 'function' ? entry.result() : entry.result
  }
  // A coherent tier has leases instead.
  if (!isReadable) watchForPause()
  stopped.addEventListener('abort', () => timer?.cancel(), { once: true })
  return {
    size: () => entries.size,
    polls: {
      began() {
        polledMs = clock.monotonicMs()
        if (confirmedMs > Number.NEGATIVE_INFINITY) return
        // From now on a pause shows as a lack of confirmations, and the next poll tells what it has missed.
        timer?.cancel()
        trustedUntilMs = Number.POSITIVE_INFINITY
        confirmedUntilMs = confirmedMs
      },
      succeeded() {
        confirmedMs = polledMs
        // A short `outageMs` must not expire entries between the polls of a healthy engine.
        confirmedUntilMs = confirmedMs + Math.max(outageMs, pauseMaxMs)
      },
      failed() {
        confirmedUntilMs = confirmedMs + outageMs
      },
    },
    get,
    getBypassed: (key) => (entries.get(key)?.isBypassed ? get(key) : undefined),
    set(key, value, text, untilMs, requestedAt, requestedMs = Number.NEGATIVE_INFINITY, unstored) {
      const result = toResult(value, text)
      if (requestedAt < (tombstones[tombstoneOf(key)] ?? 0)) return
      const tagSlots = tagVersionsOf(text)?.map(([tagKey]) => tagSlotOf(tagKey))
      // A coherent read must hold the lines of the tags too, which the shared tier checks.
      if ((tagSlots || unstored) && isReadable) return void entries.delete(key)
      const recentUntilMs = requestedMs + outageMs
      const entry = {
        result,
        // While the key's server fails, so do its removals, and the log confirms nothing about it.
        untilMs: unstored === 'unavailable' ? Math.min(untilMs, recentUntilMs) : untilMs,
        recentUntilMs,
        requestedAt,
        tagSlots,
        isBypassed: unstored === 'bypassed',
      }
      entries.set(key, entry, entryBytes(eviction, key, text))
    },
    invalidate(keys) {
      if (keys === 'all') return clear()
      for (const key of keys) {
        if (key.startsWith(tagPrefix)) {
          tagTombstones ??= new Float64Array(tagSlotsMax)
          tagTombstones[tagSlotOf(key)] = tick()
          continue
        }
        tombstones[tombstoneOf(key)] = tick()
        entries.delete(key)
      }
    },
  }
}
