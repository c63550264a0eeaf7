/**
 * Eviction policies of the near tier: least recently used, and least frequently used with ageing. The second is W-TinyLFU
 * (Einziger, Friedman and Manes, ACM Transactions on Storage, 2017) with a plain LRU as its main part.
 */

import { LRUCache } from 'lru-cache'
import { InvalidArgumentError } from '../../errors.ts'
import { requireInteger, requireObject, shownValue } from '../../ports/arguments.ts'
import { deferUnknownOptions } from '../../ports/options/deferred-warnings.ts'
import { optionNames } from '../../ports/options/option-names.ts'
import { createFrequencySketch } from './frequency-sketch.ts'

export interface EvictionOptions {
  /** The capacity of the in-process tier, 2 to 10_000_000 entries. Its index is allocated up front. */
  readonly entriesMax: number
}

export interface Eviction extends EvictionOptions {
  readonly eviction: 'lru' | 'lfu'
}

const evictionNames = optionNames<EvictionOptions>(
  { entriesMax: true },
  { max: 'entriesMax', maxSize: 'entriesMax' },
)

/** Least-recently-used eviction for the `near` tier of a cache. */
export function lru(options: EvictionOptions): Eviction {
  return createEviction('lru', options)
}

/** Least-frequently-used eviction (W-TinyLFU) for the `near` tier of a cache. A scan does not evict the hot keys. */
export function lfu(options: EvictionOptions): Eviction {
  return createEviction('lfu', options)
}

function createEviction(eviction: Eviction['eviction'], options: EvictionOptions): Eviction {
  requireObject(`options of ${eviction}`, options, ['entriesMax'])
  const policy = { eviction, entriesMax: options.entriesMax }
  requireEviction(eviction, policy)
  return deferUnknownOptions(`${eviction}()`, options, evictionNames, policy)
}

/** @throws {InvalidArgumentError} */
export function requireEviction(subject: string, value: Eviction): void {
  if (value?.eviction !== 'lru' && value?.eviction !== 'lfu') {
    throw new InvalidArgumentError(`${subject} is ${shownValue(value)}; expected lru(…) or lfu(…)`)
  }
  requireInteger(`entriesMax of ${subject}`, value.entriesMax, 2, 10_000_000)
}

export interface BoundedMap<Item> {
  readonly size: number
  get(key: string): Item | undefined
  set(key: string, item: Item): void
  delete(key: string): void
  clear(): void
}

/** @param onEvict is called once for each item that is evicted for lack of space. */
export function createBoundedMap<Item extends object>(
  { eviction, entriesMax }: Eviction,
  onEvict: () => void,
): BoundedMap<Item> {
  return eviction === 'lru'
    ? createLru<Item>(entriesMax, onEvict)
    : createTinyLfu(entriesMax, onEvict)
}

function createLru<Item extends object>(
  max: number,
  onEvict: (key: string, item: Item) => void,
): LRUCache<string, Item> {
  return new LRUCache<string, Item>({
    max,
    dispose(item, key, reason) {
      if (reason === 'evict') onEvict(key, item)
    },
  })
}

/** New keys enter a small window. One that leaves it stays only if it is more frequent than the key it would push out. */
function createTinyLfu<Item extends object>(
  entriesMax: number,
  onEvict: () => void,
): BoundedMap<Item> {
  const sketch = createFrequencySketch(entriesMax)
  const windowMax = Math.ceil(entriesMax / 100)
  const main = createLru<Item>(entriesMax - windowMax, onEvict)
  const newest = createLru<Item>(windowMax, (key, item) => {
    const [victim] = main.size < main.max ? [] : main.rkeys()
    if (victim === undefined || sketch.estimate(key) > sketch.estimate(victim)) main.set(key, item)
    else onEvict()
  })
  return {
    get size() {
      return main.size + newest.size
    },
    get(key) {
      sketch.add(key)
      return main.get(key) ?? newest.get(key)
    },
    set: (key, item) => (main.has(key) ? main : newest).set(key, item),
    delete: (key) => main.delete(key) || newest.delete(key),
    clear() {
      main.clear()
      newest.clear()
    },
  }
}
