/**
 * A two-tier cache with read-through and write-through. A read tries the in-process (near) tier, then the shared tier, then
 * the source.
 *
 * One process at a time loads a key, and a load that started before a change cannot restore the old value. A `get` that starts
 * after `set` or `delete` has returned sees nothing older, except from another process's near tier. Entries stay cached if the
 * process crashes between `save` and their removal; `invalidate` has no such gap.
 */

import { errorMessage } from '../../errors/describe-error.ts'
import { InvalidArgumentError, OutcomeUnknownError, outcomeOf } from '../../errors.ts'
import { requireList, requireNode, requireOptions, requireText } from '../../ports/arguments.ts'
import type { HoldfastNode, Part, Waiting } from '../../ports/node.ts'
import { checkOptionNames, optionNames } from '../../ports/options/option-names.ts'
import { checkSignalOption } from '../../ports/options/signal-option.ts'
import type { SchemaOption } from '../../ports/schema.ts'
import type { Joined, Transaction } from '../../ports/transaction.ts'
import type { AsJson, IfJsonChanges } from '../../ports/values/codec.ts'
import { createLifecycle } from '../../runtime/lifecycle/lifecycle.ts'
import { abortedWaitError, untilAborted } from '../../runtime/lifecycle/until-aborted.ts'
import { settledWithin } from '../../runtime/sleep.ts'
import { replicatedStoreOpener } from '../keyspace/cache-option.ts'
import { type Counts, createCacheContext } from './context.ts'
import { createEntryCodec, type Entry } from './entry.ts'
import { createInvalidations, type Invalidations } from './invalidations.ts'
import { createLoader } from './loader.ts'
import { createCoherentStore } from './mesi/coherent-store.ts'
import { createNearTier } from './near-tier.ts'
import {
  type CacheOptions,
  type Load,
  type OptionsWithLoad,
  resolveSettings,
  type Saves,
  type Settings,
} from './options.ts'
import { createSharedTier, rethrowInvalid } from './shared-tier.ts'
import { createSource } from './source.ts'
import { type WarmOptions, warmUp } from './warm-up.ts'

/**
 * A cache with string keys of 1 to 512 characters. `get` returns a `Value`, in the same form on a hit and on a miss.
 * `set` takes an `Input`.
 */
export interface Cache<Value, Miss, Input = Value> {
  /**
   * Returns the cached value. On a miss it calls `load`, or returns `undefined` if the cache has none.
   * @throws the error of `load`, if no stale value is left. Without `load`, the error of the engine.
   */
  get(key: string, options?: Waiting): Promise<Value | Miss>
  /**
   * With `save`, writes the source and then removes the entry in all processes. Without `save`, replaces the entry.
   * @throws the error of `save` (a Holdfast error other than a refusal has the outcome `unknown`); or `outcome-unknown`
   * with `details.saved`, if the old entry may still be cached.
   */
  set(key: string, value: Input): Promise<void>
  /** Removes the entry in all processes. It waits for a write-behind save in flight, and discards an unsaved value. */
  delete(key: string): Promise<void>
  /** Removes the entry in all processes soon after your transaction commits, and only then. Requires `node.start()`. */
  invalidate<Tx extends Transaction>(tx: Tx, key: string): Joined<Tx, void>
  /** Preloads up to 1_000_000 keys. It never overwrites a newer value, and stops at the first failure. */
  warm(keys: readonly string[], options?: WarmOptions): Promise<void>
  stats(): CacheStats
}

/** Counters of this process since the cache was defined. Each `get` counts as one of the three hits, or as a miss. */
export interface CacheStats extends Readonly<Counts> {
  readonly nearEntries: number
}

type OptionsFor<Read, Written> = Omit<CacheOptions<Read>, 'schema' | 'save' | 'saveEveryMs'> &
  Saves<Written, Read>
type SchemaOptions<Value, Input> = OptionsFor<NoInfer<Value>, NoInfer<Input>> & {
  readonly schema: SchemaOption<Value, Input>
}
type JsonOptions<Value> = OptionsFor<NoInfer<AsJson<Value>>, Value> & {
  readonly schema?: undefined
  readonly codec?: undefined
}

const warmNames = optionNames<WarmOptions>({ count: true, everyMs: true, signal: true })

/**
 * Defines a distributed cache with a TTL, stampede protection and an optional in-process tier.
 *
 * Of all callers in all processes that miss a key, one runs `load`. A load that began before a change cannot put the
 * old value back. Values are stored as JSON, so a `Date` comes back as a string unless the cache has a `codec` or a
 * `schema` that converts it.
 *
 * @param name 1 to 60 characters.
 * @example
 * const products = cache(node, 'products', { freshMs: 60_000, load: (sku) => loadProduct(sku) })
 * const product = await products.get('kelp-soap')
 */
export function cache<Value, Input = Value>(
  node: HoldfastNode,
  name: string,
  options: SchemaOptions<Value, Input> & { readonly load: Load<NoInfer<Input>> },
): Cache<Value, never, Input>
export function cache<Value, Input = Value>(
  node: HoldfastNode,
  name: string,
  options: SchemaOptions<Value, Input> & { readonly load?: undefined },
): Cache<Value, undefined, Input>
export function cache<Value>(
  node: HoldfastNode,
  name: IfJsonChanges<Value, string>,
  options: JsonOptions<Value> & { readonly load: Load<Value> },
): Cache<AsJson<Value>, never, Value>
export function cache<Value>(
  node: HoldfastNode,
  name: IfJsonChanges<Value, string>,
  options: JsonOptions<Value> & { readonly load?: undefined },
): Cache<AsJson<Value>, undefined, Value>
export function cache<Value>(
  node: HoldfastNode,
  name: string,
  options: CacheOptions<Value> & { readonly load: Load<Value> },
): Cache<Value, never>
export function cache<Value>(
  node: HoldfastNode,
  name: string,
  options: CacheOptions<Value>,
): Cache<Value, undefined>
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

/** The age of a value is sampled once in this many shared hits. */
const ageSampling = 64

function createCachePart<Value>(
  node: HoldfastNode,
  settings: Settings<Value>,
): Cache<Value, undefined> & Part {
  const { runtime, observer } = node
  const { name, timeoutMs, concurrency } = settings
  const lifecycle = createLifecycle(`the cache "${name}"`, {
    drain: (drainMs): Promise<unknown> => settledWithin(runtime.timers, drainMs, outbox.drain()),
    async close(_reason, drainMs) {
      near?.invalidate('all')
      unpublish()
      await coherent?.close(drainMs)
    },
  })
  const context = createCacheContext(node, name, lifecycle.signal)
  const { counters, tick } = context
  const entries = createEntryCodec(node, settings)
  const coherent = settings.coherence === 'mesi' ? createCoherentStore(node, settings) : undefined
  const eviction = coherent?.eviction ?? settings.near
  const decode = async (text: string): Promise<Value> => (await entries.decode(text)).value
  const near = eviction && createNearTier(context, eviction, decode, coherent?.holds)
  // Let a coherent store time out first, because it knows that the call had no effect.
  const storeTimeoutMs = coherent ? 2 * timeoutMs : Math.max(1_000, Math.ceil(timeoutMs / 5))
  const openStore = coherent?.open ?? replicatedStoreOpener(node, settings, storeTimeoutMs)
  const shared = createSharedTier(context, storeTimeoutMs, near?.invalidate, openStore)
  const catchUp = (): Promise<void> => outbox.catchUp()
  const { load, write, discard } = createSource(context, settings, entries.values, drop, catchUp)
  const loads = load && createLoader(context, settings, { shared, entries, load })
  const outbox: Invalidations = createInvalidations(context, drop, discard)
  const stats = (): CacheStats => ({ ...counters.counts, nearEntries: near?.size() ?? 0 })
  const unpublish = observer.snapshot(`caches/${name}`, stats)
  const keySubject = `key of the cache "${name}"`
  const getSubject = `get() of the cache "${name}"`

  function requireKey(key: string): void {
    requireText(keySubject, key, 512)
    if (key.includes('\0'))
      throw new InvalidArgumentError(`${keySubject} has a NUL character; expected text without one`)
    lifecycle.stopping.throwIfAborted()
  }
  function invalidateLocally(keys: readonly string[]): void {
    near?.invalidate(keys)
    for (const key of keys) loads?.detach(key)
  }
  function drop(keys: readonly string[]): Promise<void> {
    return shared.execute((store) => store.drop(name, keys)).finally(() => invalidateLocally(keys))
  }
  function dropWithRetry(key: string): Promise<void> {
    return drop([key]).catch((error: unknown) => {
      if (outcomeOf(error) === 'invalid') throw error
      shared.dropLater(key)
      const message = `the cache "${name}" may serve the old value until its store answers`
      throw new OutcomeUnknownError(message, { cause: error })
    })
  }

  const afterFailedChange = (key: string) => async (error: unknown) => {
    if (outcomeOf(error) === 'unknown') await dropWithRetry(key).catch(() => {}) // the shared tier reports it
    throw error
  }

  function countHit({ staleMs, retainMs }: Entry<Value>, leftMs: number): void {
    const counts = counters.forUpdate()
    if ((counts.sharedHits + counts.staleHits) % ageSampling === 0) {
      observer.measure('cacheAgeMs', retainMs - leftMs, { cache: name })
    }
    if (leftMs > staleMs) counts.sharedHits += 1
    else counts.staleHits += 1
  }

  async function getShared(
    key: string,
    signal: AbortSignal | undefined,
  ): Promise<Value | undefined> {
    requireKey(key)
    const requestedAt = tick()
    const requestedMs = runtime.clock.monotonicMs()
    try {
      const response = await untilAborted(shared.read(key), signal)
      if (response.value !== undefined) {
        const decoded = entries.decode(response.value)
        const entry = decoded instanceof Promise ? await decoded : decoded
        const leftMs = Math.min(response.leftMs, entry.retainMs)
        if (leftMs >= entry.expiredMs) {
          countHit(entry, leftMs)
          if (leftMs <= entry.refreshMs) loads?.refresh(key, entry.refreshMs)
          near?.set(
            key,
            entry.value,
            response.value,
            requestedMs + leftMs - entry.refreshMs,
            requestedAt,
          )
          return entry.value
        }
      }
    } catch (error) {
      // The loader meets the same failure, and decides whether it can bypass the store.
      if (!loads) throw error
    }
    counters.forUpdate().misses += 1
    if (!loads) return undefined
    const { text, endsMs, currentAt } = await loads.find(key, requestedAt, signal)
    const { value, refreshMs } = await entries.decode(text)
    near?.set(key, value, text, endsMs - refreshMs, currentAt)
    return value
  }

  /** This is not `async`, so that a near hit can return the cached promise. */
  function get(key: string, options?: Waiting): Promise<Value | undefined> {
    try {
      requireOptions('options of get', options)
      checkSignalOption(node, getSubject, options)
      if (options?.signal?.aborted) throw abortedWaitError(options.signal)
      if (typeof key !== 'string' || key.length > 512) requireKey(key)
      return near?.get(key) ?? getShared(key, options?.signal)
    } catch (error) {
      return Promise.reject(error)
    }
  }

  async function set(key: string, value: Value): Promise<void> {
    requireKey(key)
    if (!write) {
      const { text, retainMs } = await entries.encode(value)
      return shared
        .execute((store) => store.put(name, key, text, retainMs))
        .finally(() => invalidateLocally([key]))
    }
    const ready = () => shared.open().catch(rethrowInvalid)
    await write(key, value, ready).catch(afterFailedChange(key))
    // Delete instead of overwriting, because two writers can reach the source and the cache in different orders.
    await dropWithRetry(key).catch((cause: unknown) => {
      throw new OutcomeUnknownError(`the value is saved, but ${errorMessage(cause)}`, {
        cause,
        details: { saved: true },
      })
    })
  }

  return {
    ...lifecycle.running,
    get,
    set,
    stats,
    async delete(key) {
      requireKey(key)
      await discard?.(key).catch(afterFailedChange(key))
      await dropWithRetry(key)
    },
    invalidate(tx, key) {
      requireKey(key)
      return outbox.write(tx, key)
    },
    async warm(keys, options) {
      if (!Array.isArray(keys) || keys.length > 0) requireList('keys', keys, 1_000_000)
      for (const key of keys) requireKey(key)
      checkOptionNames(node, `warm() of the cache "${name}"`, options, warmNames)
      await warmUp({ runtime, concurrency, keys, get }, options)
    },
    /** An unreachable engine does not fail the start, but an engine without a cache does. */
    async start() {
      await shared.open().catch(rethrowInvalid)
      if (settings.outbox) await outbox.start()
    },
  }
}
