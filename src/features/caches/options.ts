/**
 * The options of a cache, checked before anything is opened, and their defaults.
 */

import { InvalidArgumentError } from '../../core/errors/errors.ts'
import {
  requireBoolean,
  requireHandler,
  requireInteger,
  requireObject,
  requireOneOf,
} from '../../core/options/arguments.ts'
import type { MisuseContext } from '../../core/options/misuse.ts'
import { checkOptionNames, optionNames } from '../../core/options/option-names.ts'
import type { Waiting } from '../../core/ports/node.ts'
import type { Codec } from '../../core/values/codec.ts'
import type { Versioned } from '../../core/values/schema.ts'
import { requireVersioned } from '../../core/values/versioned.ts'
import type { ReplicaPlacement } from '../peer-to-peer/keyspace/placement.ts'
import type { CacheKey } from './entries/keys.ts'
import { type Eviction, requireEviction } from './eviction.ts'
import { type Follows, type Mapping, resolveFollows } from './invalidation/follow-option.ts'

export interface CacheLoadOptions extends Required<Waiting> {
  /** Tags the entry that is being loaded, for `deleteTag`. Call it before `load` ends. An entry has at most 100 tags. */
  addTags(tags: readonly string[]): void
  /** Gives this entry its own TTL, without jitter. At least 1 ms, and together with `staleMs` at most 30 days. */
  setFreshMs(freshMs: number): void
}

/** What `loadAll` gets beside its keys. Calls for other keys are ignored. */
export interface CacheLoadAllOptions extends Required<Waiting> {
  /** Tags the entry of one key, for `deleteTag`. Call it before `loadAll` ends. An entry has at most 100 tags. */
  addTags(key: CacheKey, tags: readonly string[]): void
  /** Gives the entry of one key its own TTL, without jitter. At least 1 ms, and together with `staleMs` at most 30 days. */
  setFreshMs(key: CacheKey, freshMs: number): void
}

export interface CacheSetOptions {
  /**
   * The TTL of this entry. At least 1 ms, and together with `staleMs` at most 30 days.
   * @defaultValue the `freshMs` of the cache
   */
  readonly freshMs?: number | undefined
  /** Up to 100 tags for `deleteTag`. They replace those of the old entry. */
  readonly tags?: readonly string[] | undefined
}

export type Load<Value> = (key: string, options: CacheLoadOptions) => Promise<Value>

export const callLoad: unique symbol = Symbol.for('holdfast.callLoad')

/**
 * How `@Cached` gives one `get` a `load` of its own, in place of the cache's. Only a load or a refresh that this call begins uses
 * it. The cache must have neither `loadAll` nor `save`.
 */
export interface GetOptions extends Waiting {
  readonly [callLoad]?: Load<unknown>
}

/** Loads 1 to 1_000 distinct keys. A key that the map lacks is "not found", or has failed if the map has keys that were not asked for. */
export type LoadAll<Value> = (
  keys: string[],
  options: CacheLoadAllOptions,
) => Promise<ReadonlyMap<CacheKey, Value>>

export interface SaveOptions extends Required<Waiting> {
  /** With `saveEveryMs`: a fencing token that grows with each save of the key. Reject smaller ones in the source. */
  readonly token?: bigint
}

export type Save<Value> = (key: string, value: Value, options: SaveOptions) => Promise<void>

/** Write-through saves the value as it was given. Write-behind saves it as it is read from the journal. */
export type Saves<Given, Read> =
  | { readonly save?: Save<Given>; readonly saveEveryMs?: undefined }
  | {
      /** Writes the source: during `set`, or later with `saveEveryMs`. */
      readonly save: Save<Read>
      /** Write-behind: the delay after which the last value of a key is saved. */
      readonly saveEveryMs: number
    }

export interface CacheOptions<Value> extends Versioned<Value>, Partial<ReplicaPlacement> {
  /** Replaces the default encoding, such as to keep your own classes. */
  readonly codec?: Codec
  /**
   * The TTL: how long a value is served without reloading it. Loaded values get up to 10 % less, as jitter. 1 ms to 30
   * days.
   */
  readonly freshMs: number
  /**
   * Stale-while-revalidate: how much longer a value is served while it is reloaded, or while `load` fails. Requires
   * `load`. Together with `freshMs` at most 30 days.
   * @defaultValue 0
   */
  readonly staleMs?: number
  /**
   * Negative caching: how long `null` or `undefined` from `load` is served. `staleMs` does not extend it. 1 to `freshMs`.
   * @defaultValue 5_000, or `freshMs` if that is less
   */
  readonly absentMs?: number
  /**
   * Adds an in-process tier: `lru(…)` or `lfu(…)`. The plain parts of a value are frozen and shared, and each caller gets
   * its own dates, collections and bytes.
   */
  readonly near?: Eviction
  /**
   * Only on SQL engines: the most entries to keep. Those that expire soonest are evicted in the background, so the cache can
   * briefly hold more. 1 to 1_000_000.
   * @defaultValue no limit
   */
  readonly entriesMax?: number
  /**
   * With `invalidate`, in-process entries are removed shortly after a change. With `mesi`, the processes hold the
   * values themselves and no read is stale.
   * @defaultValue 'invalidate'
   */
  readonly coherence?: 'invalidate' | 'mesi'
  /**
   * Only with `mesi`: the lease of the directory. A reader's lease is a third of it. 300 to 600_000.
   * @defaultValue 6_000
   */
  readonly ttlMs?: number
  /** Write-through: `set` calls it to write the source. Requires `load`. */
  readonly save?: Save<Value>
  /**
   * Write-behind: `set` writes a journal, and the last value of each key is saved after this delay. 1 to 86_400_000.
   */
  readonly saveEveryMs?: number
  /**
   * The time limit of a load or a save. After it, another process may load the key. 100 to 3_600_000.
   * @defaultValue 10_000
   */
  readonly timeoutMs?: number
  /**
   * The maximum number of concurrent loads in this process. A call of `loadAll` counts as one. Others wait, within
   * `timeoutMs`. 1 to 10_000.
   * @defaultValue 32
   */
  readonly concurrency?: number
  /**
   * Whether `node.start()` creates and polls the outbox table in the node's database. Only `invalidate` needs it.
   * @defaultValue true
   */
  readonly outbox?: boolean
  /**
   * Removes an entry when any program changes its row. Each of up to 100 items is a `tableChanges` whose keys are those of the
   * cache, or `{ changes, key, tag }` to map them. Requires `node.start()`.
   * @defaultValue none
   */
  readonly follows?: Follows
}

export type OptionsWithLoad<Value> = CacheOptions<Value> & {
  readonly load?: Load<Value>
  readonly loadAll?: LoadAll<Value>
}

export type Settings<Value> = OptionsWithLoad<Value> &
  Required<
    Pick<CacheOptions<Value>, 'staleMs' | 'absentMs' | 'timeoutMs' | 'concurrency' | 'outbox'>
  > & {
    readonly name: string
    /** It has `load` or `loadAll`. */
    readonly hasLoad: boolean
    readonly mappings: readonly Mapping[]
  }

export const retainMaxMs = 2_592_000_000

const cacheNames = optionNames<OptionsWithLoad<unknown>>(
  {
    schema: true,
    version: true,
    upgrade: true,
    codec: true,
    freshMs: true,
    staleMs: true,
    absentMs: true,
    near: true,
    entriesMax: true,
    coherence: true,
    ttlMs: true,
    load: true,
    loadAll: true,
    save: true,
    saveEveryMs: true,
    timeoutMs: true,
    concurrency: true,
    outbox: true,
    follows: true,
    copies: true,
    members: true,
  },
  {
    ttl: 'freshMs',
    maxAge: 'freshMs',
    staleWhileRevalidate: 'staleMs',
    loader: 'load',
    fetchMethod: 'load',
    max: 'near',
  },
)

/** @throws {InvalidArgumentError} names the option, the value and the expectation. */
export function resolveSettings<Value>(
  node: MisuseContext,
  name: string,
  options: OptionsWithLoad<Value>,
): Settings<Value> {
  const subject = `the cache "${name}"`
  requireObject(`options of ${subject}`, options, ['freshMs'])
  checkOptionNames(node, subject, options, cacheNames)
  requireVersioned(subject, options)
  const { freshMs, near, load, loadAll, save, saveEveryMs } = options
  requireInteger(`freshMs of ${subject}`, freshMs, 1, retainMaxMs)
  const { staleMs = 0, absentMs = Math.min(freshMs, 5_000) } = options
  const { timeoutMs = 10_000, concurrency = 32, outbox = true } = options
  requireInteger(`staleMs of ${subject}`, staleMs, 0, retainMaxMs - freshMs)
  requireInteger(`absentMs of ${subject}`, absentMs, 1, freshMs)
  requireInteger(`timeoutMs of ${subject}`, timeoutMs, 100, 3_600_000)
  requireInteger(`concurrency of ${subject}`, concurrency, 1, 10_000)
  requireBoolean(`outbox of ${subject}`, outbox)
  if (near !== undefined) requireEviction(`near of ${subject}`, near)
  if (saveEveryMs !== undefined)
    requireInteger(`saveEveryMs of ${subject}`, saveEveryMs, 1, 86_400_000)
  if (save !== undefined || saveEveryMs !== undefined) requireHandler(`save of ${subject}`, save)
  if (loadAll !== undefined) requireHandler(`loadAll of ${subject}`, loadAll)
  const hasLoad = load !== undefined || loadAll !== undefined
  if (load !== undefined || (save !== undefined && !hasLoad))
    requireHandler(`load of ${subject}`, load)
  if (!hasLoad && staleMs > 0) {
    throw new InvalidArgumentError(`staleMs of ${subject} is ${staleMs}; expected 0 without load`)
  }
  const { coherence = 'invalidate', ttlMs } = options
  requireOneOf(`coherence of ${subject}`, coherence, ['invalidate', 'mesi'])
  if (ttlMs !== undefined) {
    requireOneOf(`with ttlMs, coherence of ${subject}`, coherence, ['mesi'])
    requireInteger(`ttlMs of ${subject}`, ttlMs, 300, 600_000)
  }
  if (options.copies !== undefined) {
    requireOneOf(`with copies, coherence of ${subject}`, coherence, ['invalidate'])
  }
  if (options.entriesMax !== undefined) {
    requireInteger(`entriesMax of ${subject}`, options.entriesMax, 1, 1_000_000)
    if (coherence === 'mesi' || options.copies !== undefined) {
      throw new InvalidArgumentError(
        `entriesMax of ${subject} limits a SQL engine; remove it, because a cache with copies or MESI limits its own memory`,
      )
    }
  }
  const mappings = resolveFollows(node, name, options.follows)
  return { ...options, name, hasLoad, mappings, staleMs, absentMs, timeoutMs, concurrency, outbox }
}
