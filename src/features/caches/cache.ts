/**
 * A two-tier cache with read-through and write-through. A read tries the in-process (near) tier, then the shared tier, then
 * the source.
 *
 * One process at a time loads a key, and a load that started before a change cannot restore the old value. A `get` that starts
 * after `set` or `delete` has returned sees nothing older, except from another process's near tier. Entries stay cached if the
 * process crashes between `save` and their removal; `invalidate` has no such gap.
 */

import { InvalidArgumentError } from '../../core/errors/errors.ts'
import {
  requireList,
  requireNode,
  requireOptions,
  requireText,
} from '../../core/options/arguments.ts'
import type { LastResort } from '../../core/options/last-overload.ts'
import { checkOptionNames, optionNames } from '../../core/options/option-names.ts'
import { checkSignalOption } from '../../core/options/signal-option.ts'
import type { HoldfastNode, Part, Waiting } from '../../core/ports/node.ts'
import type { Joined, Transaction } from '../../core/ports/transaction.ts'
import { trackCalls } from '../../core/runtime/lifecycle/calls/running-calls.ts'
import { createLifecycle } from '../../core/runtime/lifecycle/lifecycle.ts'
import { abortedWaitError } from '../../core/runtime/lifecycle/until-aborted.ts'
import { settledWithin } from '../../core/runtime/sleep.ts'
import type { AsStored, IfStoringChanges } from '../../core/values/codec.ts'
import type { SchemaOption } from '../../core/values/schema.ts'
import { replicatedStoreOpener } from '../peer-to-peer/keyspace/cache-option.ts'
import { createCacheContext, releaseMs } from './context.ts'
import { createCleanup } from './entries/cleanup.ts'
import { type CacheKey, reservedPrefix, tagPrefix, toKeyText, toStoredKey } from './entries/keys.ts'
import { createReader } from './entries/reader.ts'
import { createTags } from './entries/tags.ts'
import { createWriter } from './entries/writer.ts'
import { createEntryCodec } from './entry.ts'
import { createFollowers } from './invalidation/follows.ts'
import { createPending } from './invalidation/pending.ts'
import { createRemoval } from './invalidation/removal.ts'
import { type CacheSelection, resolveSelection } from './invalidation/selection.ts'
import { createInvalidations, type Invalidations } from './invalidations.ts'
import { createLoader } from './loader.ts'
import { batchKeysMax } from './loads/batches.ts'
import { createCoherentStore } from './mesi/coherent-store.ts'
import type { Counts } from './monitoring/counters.ts'
import { type CacheSection, readHotKeys, type WithHotKeys } from './monitoring/section.ts'
import { createNearTier } from './near-tier.ts'
import {
  type CacheOptions,
  type CacheSetOptions,
  callLoad,
  type GetOptions,
  type Load,
  type LoadAll,
  type OptionsWithLoad,
  resolveSettings,
  type Saves,
  type Settings,
} from './options.ts'
import { createSharedTier, rethrowInvalid } from './shared-tier.ts'
import { createSource } from './source.ts'
import { type WarmOptions, warmUp } from './warm-up.ts'

/**
 * A cache with keys and tags of up to 16_384 characters. `get` returns a `Value`, in the same form on a hit and on a miss.
 * `set` takes an `Input`.
 */
export interface Cache<Value, Miss, Input = Value> {
  /**
   * Returns the cached value. On a miss it calls `load`, or returns `undefined` if the cache has none. An entry that
   * cannot be decoded is a miss, and so is a read while the engine is unavailable.
   * @throws the error of `load`, if no stale value is left. With MESI and no `load`, the error of an outage.
   */
  get(key: CacheKey, options?: Waiting): Promise<Value | Miss>
  /**
   * Like `get` for up to 1_000_000 keys, with the results in their order. Each 1_000 hits take one round trip, and a second
   * if entries have tags.
   */
  getAll(keys: readonly CacheKey[], options?: Waiting): Promise<(Value | Miss)[]>
  /**
   * With `save`, writes the source and then removes the entry in all processes. Without `save`, replaces the entry,
   * and accepts options.
   * @throws the error of `save` (a Holdfast error other than a refusal has the outcome `unknown`); or `outcome-unknown`
   * with `details.saved`, if the old entry may still be cached.
   */
  set(key: CacheKey, value: Input, options?: CacheSetOptions): Promise<void>
  /**
   * Removes the entry in all processes. It waits for a write-behind save in flight, and discards an unsaved value.
   * @returns whether the key had an entry, fresh or stale.
   */
  delete(key: CacheKey): Promise<boolean>
  /** Invalidates every entry with this tag in all processes, including those being loaded. After an error, call it again. */
  deleteTag(tag: string): Promise<void>
  /**
   * Removes all entries in all processes, including those being loaded. Unsaved write-behind values are still saved.
   * @throws {CapabilityMissingError} on memcached, and with `copies` or MESI.
   */
  clear(): Promise<void>
  /**
   * Removes one entry, or those of `{ keys, tags }`, in all processes soon after your transaction commits, and only then. Meanwhile
   * this process reads them from the source, so it sees its own write. Requires `node.start()`. With `saveEveryMs`, keys are refused.
   */
  invalidate<Tx extends Transaction>(tx: Tx, key: CacheKey | CacheSelection): Joined<Tx, void>
  /** Preloads up to 1_000_000 keys. It never overwrites a newer value, and stops at the first failure. */
  warm(keys: readonly CacheKey[], options?: WarmOptions): Promise<void>
  /** Returns the hits, misses and loads of this process. */
  stats(): CacheStats
}

/** Counters of this process since the cache was defined. Each `get` counts as one of the three hits, or as a miss. */
export interface CacheStats extends Readonly<Counts> {
  readonly nearEntries: number
}

type OptionsFor<Read, Written> = Omit<CacheOptions<Read>, 'schema' | 'save' | 'saveEveryMs'> &
  Saves<Written, Read>
type SchemaOptions<Value, Input> = OptionsFor<NoInfer<Value>, NoInfer<Input>> & {
  /** Validates values, and gives them their type. */
  readonly schema: SchemaOption<Value, Input>
}
type JsonOptions<Value> = OptionsFor<NoInfer<AsStored<Value>>, Value> & {
  /** Without a schema, values are not validated. */
  readonly schema?: undefined
  readonly codec?: undefined
}
interface AllOptions<Value, Input> extends Omit<CacheOptions<Value>, 'schema'> {
  /** Validates values, and gives them their type. */
  readonly schema?: SchemaOption<Value, Input>
  /** Reads the value from its source on a miss. */
  readonly load?: Load<NoInfer<Input>>
  /** Reads up to 1_000 values in one call, for the misses of one tick, refreshes and `warm`. */
  readonly loadAll?: LoadAll<NoInfer<Input>>
}
interface NoLoadAll {
  readonly loadAll?: undefined
}
interface BatchLoads<Value> {
  /** Reads up to 1_000 values in one call, for the misses of one tick, refreshes and `warm`. */
  readonly loadAll: LoadAll<Value>
  /** Reads a key that misses alone. */
  readonly load?: Load<Value | undefined>
}

const keysMax = 1_000_000
const warmNames = optionNames<WarmOptions>({ count: true, everyMs: true, signal: true })

/**
 * Defines a distributed cache with a TTL, stampede protection and an optional in-process tier.
 *
 * Of all callers in all processes that miss a key, one runs `load`. A load that began before a change cannot put the
 * old value back.
 *
 * @param name 1 to 60 characters.
 * @example
 * const products = cache(node, 'products', { freshMs: 60_000, load: (sku) => loadProduct(sku) })
 * const product = await products.get('kelp-soap')
 */
export function cache<Value, Input = Value>(
  node: HoldfastNode,
  name: string,
  options: SchemaOptions<Value, Input> & { readonly load: Load<NoInfer<Input>> } & NoLoadAll,
): Cache<Value, never, Input>
export function cache<Value, Input = Value>(
  node: HoldfastNode,
  name: string,
  options: SchemaOptions<Value, Input> & { readonly load?: undefined } & NoLoadAll,
): Cache<Value, undefined, Input>
export function cache<Value>(
  node: HoldfastNode,
  name: IfStoringChanges<Value, string>,
  options: JsonOptions<Value> & { readonly load: Load<Value> } & NoLoadAll,
): Cache<AsStored<Value>, never, Value>
export function cache<Value>(
  node: HoldfastNode,
  name: IfStoringChanges<Value, string>,
  options: JsonOptions<Value> & { readonly load?: undefined } & NoLoadAll,
): Cache<AsStored<Value>, undefined, Value>
export function cache<Value>(
  node: HoldfastNode,
  name: string,
  options: CacheOptions<Value> & { readonly load: Load<Value> } & NoLoadAll,
): Cache<Value, never>
export function cache<Value>(
  node: HoldfastNode,
  name: string,
  options: CacheOptions<Value> & NoLoadAll,
): Cache<Value, undefined>
export function cache<Value, Input = Value>(
  node: HoldfastNode,
  name: string,
  options: SchemaOptions<Value, Input> & BatchLoads<NoInfer<Input>>,
): Cache<Value, undefined, Input>
export function cache<Value>(
  node: HoldfastNode,
  name: IfStoringChanges<Value, string>,
  options: JsonOptions<Value> & BatchLoads<Value>,
): Cache<AsStored<Value>, undefined, Value>
export function cache<Value>(
  node: HoldfastNode,
  name: string,
  options: CacheOptions<Value> & BatchLoads<Value>,
): Cache<Value, undefined>
/** Defines a distributed cache with any of its options. The compiler reports mistakes against this last signature. */
export function cache<Value, Input = Value>(
  node: LastResort<HoldfastNode>,
  name: string,
  options: AllOptions<Value, Input>,
): Cache<Value, undefined, Input>
export function cache(
  node: HoldfastNode,
  name: string,
  rawOptions: object,
): Cache<unknown, undefined> {
  const options = rawOptions as OptionsWithLoad<unknown>
  requireNode(node)
  requireText('name of the cache', name, 60)
  const settings = resolveSettings(node, name, options)
  return node.part('cache', name, options, () => createCachePart(node, settings))
}

function createCachePart<Value>(
  node: HoldfastNode,
  settings: Settings<Value>,
): Cache<Value, undefined> & Part & WithHotKeys {
  const { runtime, observer } = node
  const { name, timeoutMs, concurrency, mappings } = settings
  const subject = `the cache "${name}"`
  const calls = trackCalls(node, subject)
  let drainEndMs = 0
  const drainLeftMs = (): number =>
    Math.max(0, Math.round(drainEndMs - runtime.clock.monotonicMs()))
  const lifecycle = createLifecycle(subject, {
    async drain(drainMs): Promise<void> {
      drainEndMs = runtime.clock.monotonicMs() + drainMs
      await calls.drain(drainMs)
      const owed = Promise.all([outbox.drain(), followers.drain(), cleanup.trim()])
      await Promise.all([
        settledWithin(runtime.timers, drainLeftMs(), owed),
        shared.drain(drainLeftMs()),
      ])
    },
    async close() {
      near?.invalidate('all')
      unpublish()
      if (calls.count > 0) await settledWithin(runtime.timers, releaseMs, calls.idle())
      await coherent?.close(drainLeftMs())
    },
  })
  const context = createCacheContext(node, name, lifecycle.signal, calls)
  const { counters } = context
  const entries = createEntryCodec(node, settings)
  const coherent = settings.coherence === 'mesi' ? createCoherentStore(node, settings) : undefined
  const eviction = coherent?.eviction ?? settings.near
  const decode = async (text: string): Promise<Value> => (await entries.decode(text)).value
  const near = eviction && createNearTier(context, eviction, decode, coherent?.holds)
  // Let a coherent store time out first, because it knows that the call had no effect.
  const storeTimeoutMs = coherent ? 2 * timeoutMs : Math.max(1_000, Math.ceil(timeoutMs / 5))
  const openStore = coherent?.open ?? replicatedStoreOpener(node, settings, storeTimeoutMs)
  const cleanup = createCleanup(context, settings.entriesMax)
  const sharedOptions = { timeoutMs: storeTimeoutMs, hasLoad: settings.hasLoad }
  const shared = createSharedTier(context, sharedOptions, near, cleanup, openStore)
  const tags = createTags(context, shared, storeTimeoutMs)
  const catchUp = (): Promise<void> => outbox.catchUp()
  const source = createSource(context, settings, entries.values, drop, catchUp)
  const { discard } = source
  const { stopping } = lifecycle
  const tiers = { shared, entries, tags }
  const loads = settings.hasLoad
    ? createLoader(context, settings, { ...tiers, cleanup, source, stopping })
    : undefined
  const pending = createPending(context, invalidateLocally)
  const requireOpen = (): void => lifecycle.stopping.throwIfAborted()
  const writer = createWriter(context, settings, {
    ...tiers,
    cleanup,
    source,
    requireOpen,
    requireKey,
    drop,
    invalidateLocally,
  })
  const remove = createRemoval(tags, drop)
  const followers = createFollowers(context, mappings, {
    shared,
    stopping: lifecycle.stopping,
    remove,
    clear: writer.clear,
  })
  const reader = createReader(context, settings, { ...tiers, near, loads, pending, followers })
  const outbox: Invalidations = createInvalidations(context, pending, remove, discard)
  const stats = (): CacheStats => ({ ...counters.counts, nearEntries: near?.size() ?? 0 })
  const unpublish = observer.snapshot(
    `caches/${name}`,
    (): CacheSection => ({
      ...stats(),
      recent: counters.recent.figures(),
      servers: shared.servers(),
    }),
  )
  const keySubject = `key of the cache "${name}"`
  const getSubject = `get() of the cache "${name}"`

  const keyText = (key: CacheKey): string => toKeyText(keySubject, key)
  /** @returns the stored key. */
  function requireKey(key: CacheKey): string {
    const text = keyText(key)
    requireOpen()
    return toStoredKey(runtime, text)
  }
  function invalidateLocally(keys: readonly string[] | 'all'): void {
    near?.invalidate(keys)
    if (keys === 'all') loads?.detachAll()
    else for (const key of keys) loads?.detach(key)
  }
  function drop(keys: readonly string[]): Promise<void> {
    return shared.execute((store) => store.drop(name, keys)).finally(() => invalidateLocally(keys))
  }

  /** This is not `async`, so that a near hit can return the cached promise. */
  function get(given: CacheKey, options?: GetOptions): Promise<Value | undefined> {
    try {
      requireOptions('options of get', options)
      checkSignalOption(node, getSubject, options)
      if (options?.signal?.aborted) throw abortedWaitError(options.signal)
      const key = typeof given === 'string' ? given : keyText(given)
      if (followers.mustReadSource()) return getAll([key], options).then(([value]) => value)
      const mayBePlain = key.length <= 512 && key[0] !== reservedPrefix[0]
      const hit = mayBePlain ? near?.get(key) : undefined
      if (hit) return hit
      const storedKey = requireKey(key)
      const otherHit = mayBePlain && storedKey === key ? undefined : near?.get(storedKey)
      return otherHit ?? reader.read(key, storedKey, options?.signal, options?.[callLoad])
    } catch (error) {
      return Promise.reject(error)
    }
  }

  async function getAll(
    keys: readonly CacheKey[],
    options?: GetOptions,
  ): Promise<(Value | undefined)[]> {
    if (!Array.isArray(keys) || keys.length > 0) requireList('keys', keys, keysMax)
    requireOptions('options of getAll', options)
    checkSignalOption(node, `getAll() of the cache "${name}"`, options)
    if (options?.signal?.aborted) throw abortedWaitError(options.signal)
    return reader.readAll(
      Array.from(keys, (key) => [keyText(key), requireKey(key), options?.[callLoad]] as const),
      options?.signal,
    )
  }

  return {
    ...lifecycle.running,
    get,
    set: (key, value, options) => calls.run(() => writer.set(keyText(key), value, options)),
    deleteTag: (tag) => calls.run(() => writer.deleteTag(tag)),
    clear: () => calls.run(writer.clear),
    stats,
    [readHotKeys]: counters.recent.hotKeys,
    getAll,
    // The deletion has succeeded even if the old entry cannot be checked. The shared tier reports a failure.
    delete: (key) =>
      calls.run(async () => reader.isLive(await writer.take(keyText(key))).catch(() => true)),
    invalidate(tx, selection) {
      requireOpen()
      const stored = resolveSelection(context, selection, requireKey)
      if (settings.saveEveryMs !== undefined && stored.some((key) => !key.startsWith(tagPrefix))) {
        throw new InvalidArgumentError(
          `invalidate() of a key cannot stop a write-behind save of the cache "${name}" from overwriting your change; use set(), or call delete(key) before and after the change`,
        )
      }
      return outbox.write(tx, stored)
    },
    async warm(keys, options) {
      if (!Array.isArray(keys) || keys.length > 0) requireList('keys', keys, keysMax)
      const texts = Array.from(keys, keyText)
      if (texts.length > 0) requireOpen()
      checkOptionNames(node, `warm() of the cache "${name}"`, options, warmNames)
      const pace = settings.loadAll
        ? { concurrency: 1, pageSize: batchKeysMax, read: getAll }
        : { concurrency, pageSize: 1, read: ([key]: readonly string[]) => get(key as string) }
      await warmUp({ ...pace, runtime, keys: texts, stopping }, options)
    },
    /** An unreachable engine does not fail the start, but an engine without a cache does. */
    async start() {
      await shared.open().catch(rethrowInvalid)
      if (settings.outbox) await outbox.start()
      await followers.start()
    },
  }
}
