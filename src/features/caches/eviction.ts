/** The options of the near tier, and the choice of its eviction policy. */

import { LRUCache } from 'lru-cache'
import { InvalidArgumentError } from '../../core/errors/errors.ts'
import { requireInteger, requireObject, shownValue } from '../../core/options/arguments.ts'
import { optionNames, requireKnownOptions } from '../../core/options/option-names.ts'
import type { BoundedMap, MapLimits } from './eviction/bounded-map.ts'
import { LirsMap } from './eviction/lirs.ts'

export interface EvictionOptions {
  /** The capacity of the in-process tier, 2 to 10_000_000 entries. It is required unless `bytesMax` is given. */
  readonly entriesMax: number
  /**
   * The capacity in bytes, at least 1_024. An entry counts as its key and encoded value in UTF-8, plus 200 bytes. Decoded
   * objects can take a few times as much heap.
   * @defaultValue no limit
   */
  readonly bytesMax?: number
  /**
   * While the engine is unavailable, an entry is served for this long after it was loaded or last confirmed. It can then miss
   * the removals of other processes. 0 to 86_400_000.
   * @defaultValue 3_000
   */
  readonly outageMs?: number
}

export interface Eviction extends EvictionOptions {
  readonly eviction: 'lru' | 'lfu'
}

const entriesLimit = 10_000_000
const evictionNames = optionNames<EvictionOptions>(
  { entriesMax: true, bytesMax: true, outageMs: true },
  { max: 'entriesMax', maxSize: 'entriesMax' },
)

/** Least-recently-used eviction for the `near` tier of a cache. */
export function lru(
  options: EvictionOptions | (Partial<EvictionOptions> & { readonly bytesMax: number }),
): Eviction {
  return createEviction('lru', options)
}

/**
 * Eviction for the `near` tier of a cache that prefers keys in repeated use (adaptive LIRS). A scan does not evict the hot
 * keys, and where only recency counts it acts like `lru`.
 */
export function lfu(
  options: EvictionOptions | (Partial<EvictionOptions> & { readonly bytesMax: number }),
): Eviction {
  return createEviction('lfu', options)
}

function createEviction(
  eviction: Eviction['eviction'],
  options: Partial<EvictionOptions>,
): Eviction {
  requireObject(
    `options of ${eviction}`,
    options,
    options?.bytesMax === undefined ? ['entriesMax'] : [],
  )
  const {
    bytesMax,
    outageMs,
    entriesMax = bytesMax === undefined ? undefined : entriesLimit,
  } = options
  const policy = {
    eviction,
    entriesMax: entriesMax as number,
    ...(bytesMax !== undefined && { bytesMax }),
    ...(outageMs !== undefined && { outageMs }),
  }
  requireEviction(eviction, policy)
  requireKnownOptions(`${eviction}()`, options, evictionNames)
  return policy
}

/** @throws {InvalidArgumentError} */
export function requireEviction(subject: string, value: Eviction): void {
  if (value?.eviction !== 'lru' && value?.eviction !== 'lfu') {
    throw new InvalidArgumentError(`${subject} is ${shownValue(value)}; expected lru(…) or lfu(…)`)
  }
  const { entriesMax, bytesMax, outageMs } = value
  requireInteger(`entriesMax of ${subject}`, entriesMax, 2, entriesLimit)
  if (bytesMax !== undefined)
    requireInteger(`bytesMax of ${subject}`, bytesMax, 1_024, Number.MAX_SAFE_INTEGER)
  if (outageMs !== undefined) requireInteger(`outageMs of ${subject}`, outageMs, 0, 86_400_000)
}

const entryOverheadBytes = 200

/** What an entry counts towards `bytesMax`. */
export function entryBytes({ bytesMax }: Eviction, key: string, text: string): number {
  if (bytesMax === undefined) return 1
  return entryOverheadBytes + Buffer.byteLength(key) + Buffer.byteLength(text)
}

/** @param onEvict is called once for each item that is evicted for lack of space. */
export function createBoundedMap<Item extends object>(
  policy: Eviction,
  onEvict: () => void,
): BoundedMap<Item> {
  return policy.eviction === 'lru' ? createLru(policy, onEvict) : new LirsMap(policy, onEvict)
}

function createLru<Item extends object>(
  { entriesMax, bytesMax }: MapLimits,
  onEvict: () => void,
): BoundedMap<Item> {
  const items = new LRUCache<string, Item>({
    // The library allocates its index for `max` entries up front.
    max: bytesMax !== undefined && entriesMax * entryOverheadBytes >= bytesMax ? 0 : entriesMax,
    maxSize: bytesMax ?? 0,
    dispose(_item, _key, reason) {
      if (reason === 'evict') onEvict()
    },
  })
  return {
    get size() {
      return items.size
    },
    get: (key) => items.get(key),
    set: (key, item, size = 1) =>
      items.set(key, item, bytesMax === undefined ? undefined : { size }),
    delete: (key) => items.delete(key),
    clear: () => items.clear(),
  }
}
