/**
 * Reads the keys that the near tier lacks. A read tries the shared tier, then has the loader `find` the value, and puts
 * the result into the near tier.
 *
 * A read "bypasses" the cache if the stored entry may be stale: an invalidation of its key or of one of its tags is
 * pending, or the cache is behind the table that it follows. It then loads from the source, and does not store the
 * value in the shared tier. The tags of a value are known only after it has been read, so this is checked after each
 * step.
 *
 * Races with invalidations are decided by `tick`, a counter that orders the events of this process. A read takes a tick
 * before its request, and the near tier refuses the value if the key was invalidated after that tick.
 *
 * An entry's deadlines are amounts of remaining TTL (`entry.ts`), so a smaller `leftMs` means an older entry.
 */
import { errorFields } from '../../../core/errors/describe-error.ts'
import { ClosedError, outcomeOf } from '../../../core/errors/errors.ts'
import type { CacheAnswer } from '../../../core/ports/data/cache-store.ts'
import { abortedWaitError, untilAborted } from '../../../core/runtime/lifecycle/until-aborted.ts'
import type { CacheContext } from '../context.ts'
import { type Entry, type EntryCodec, hasTags } from '../entry.ts'
import type { Followers } from '../invalidation/follows.ts'
import type { Pending } from '../invalidation/pending.ts'
import type { Loader } from '../loader.ts'
import type { LoadResult } from '../loads/fills.ts'
import type { NearTier } from '../near-tier.ts'
import type { Load, Settings } from '../options.ts'
import { readsMax, type SharedTier } from '../shared-tier.ts'
import type { Tags } from './tags.ts'
import { selectVersion, type VersionAnswer } from './versions.ts'

export interface Reader<Value> {
  /** @param load replaces that of the cache. */
  read(
    key: string,
    storedKey: string,
    signal: AbortSignal | undefined,
    load?: Load<unknown>,
  ): Promise<Value | undefined>
  readAll(
    keys: readonly (readonly [key: string, storedKey: string, load: Load<unknown> | undefined])[],
    signal: AbortSignal | undefined,
  ): Promise<(Value | undefined)[]>
  /** Whether a read would have been served from this answer. */
  isLive(answer: CacheAnswer): Promise<boolean>
}

interface ReaderParts<Value> {
  readonly shared: SharedTier
  readonly entries: EntryCodec<Value>
  readonly tags: Tags
  readonly near: NearTier<Value> | undefined
  readonly loads: Loader | undefined
  readonly pending: Pending
  readonly followers: Followers
}

type Finder = Pick<Loader, 'find' | 'bypass'>

interface SharedHit {
  readonly text: string
  /** The remaining TTL. */
  readonly leftMs: number
  readonly hasOthers: VersionAnswer['hasOthers']
  /** The `tick` before the request, and its monotonic time. */
  readonly requestedAt: number
  readonly requestedMs: number
}

/** The age of a value is sampled once in this many shared hits. */
const ageSampling = 64
/** While a cache is behind, as in an outage of its engine, its near tier keeps a load this long to protect the source. */
const bypassedMs = 500

export function createReader<Value>(
  { node, name, stopped, calls, counters, tick }: CacheContext,
  { concurrency, loadAll, coherence, version = 1 }: Settings<Value>,
  { shared, entries, tags, near, loads, pending, followers }: ReaderParts<Value>,
): Reader<Value> {
  const { runtime, observer } = node
  const select = (answer: CacheAnswer): VersionAnswer => selectVersion(answer, version)

  /**
   * Whether a failure of the shared tier counts as a miss. An outage does, and that tier reports it. With MESI it never
   * does, because its reads are linearizable and must not miss a value that exists.
   */
  const isMiss = (error: unknown): boolean =>
    coherence !== 'mesi' &&
    !stopped.aborted &&
    !(error instanceof ClosedError) &&
    outcomeOf(error) !== 'invalid'

  /** Whether a value that was requested at the tick `since` may be stale, by its key or by one of its tags. */
  const isInvalidated = (storedKey: string, text: string, since: number): boolean =>
    pending.hasKey(storedKey) || pending.hasTagOf(text, since)

  function countHit(storedKey: string, { staleMs, retainMs }: Entry<Value>, leftMs: number): void {
    const counts = counters.forRead(storedKey)
    if ((counts.sharedHits + counts.staleHits) % ageSampling === 0) {
      observer.measure('cacheAgeMs', retainMs - leftMs, { cache: name })
    }
    if (leftMs > staleMs) counts.sharedHits += 1
    else counts.staleHits += 1
  }

  /** Counts a hit of the shared tier, starts a refresh if one is due, and copies the entry to the near tier. */
  function serveHit(
    key: string,
    storedKey: string,
    entry: Entry<Value>,
    { text, leftMs, hasOthers, requestedAt, requestedMs }: SharedHit,
    load: Load<unknown> | undefined,
  ): Value {
    const { value, refreshMs } = entry
    countHit(storedKey, entry, leftMs)
    if (leftMs <= refreshMs) loads?.refresh(key, storedKey, refreshMs, hasOthers, load)
    // The near copy ends when the refresh is due, so that the next read comes here and starts it.
    near?.set(storedKey, value, text, requestedMs + leftMs - refreshMs, requestedAt, requestedMs)
    return value
  }

  /**
   * Reads one key from the shared tier, and after a miss or a failure of that tier from the loader.
   * @param batched the answer of the shared tier, if `readPage` has requested it in this tick and checked its tags.
   */
  async function read(
    key: string,
    storedKey: string,
    signal: AbortSignal | undefined,
    load?: Load<unknown>,
    batched?: Promise<CacheAnswer>,
    finder: Finder | undefined = loads,
  ): Promise<Value | undefined> {
    const requestedAt = tick()
    const requestedMs = runtime.clock.monotonicMs()
    // A stop waits for this call. That of a page is tracked by `readPage`.
    const endCall = batched ? undefined : calls.begin()
    let isDecoding = false
    let isBypassed = pending.hasKey(storedKey)
    try {
      let response = select(await (batched ?? untilAborted(shared.read(storedKey), signal)))
      if (!batched && hasTags(response.value))
        response = (await untilAborted(tags.filter([response]), signal))[0] as CacheAnswer
      const { value: text, hasOthers } = response
      isBypassed ||= pending.hasTagOf(text, requestedAt)
      if (text !== undefined && !isBypassed) {
        isDecoding = true
        // Most values decode synchronously, and an `await` would slow every hit.
        const decoded = entries.decode(text)
        const entry = decoded instanceof Promise ? await decoded : decoded
        const leftMs = Math.min(response.leftMs, entry.retainMs)
        const hit = { text, leftMs, hasOthers, requestedAt, requestedMs }
        if (leftMs >= entry.expiredMs) return serveHit(key, storedKey, entry, hit, load)
      }
    } catch (error) {
      // A loader meets the same failure, and decides whether it can bypass the store. Without one, it is decided here.
      if (!loads) {
        if (isDecoding) observer.event('cacheValueRefused', { cache: name, ...errorFields(error) })
        else if (signal?.aborted || !isMiss(error)) throw error
      }
      // Readers time out one after another, and an earlier one may have loaded the key.
      const loaded = isBypassed || signal?.aborted ? undefined : near?.get(storedKey)
      if (loaded) return loaded
    } finally {
      endCall?.()
    }

    counters.forRead(storedKey).misses += 1
    if (!finder) return undefined
    const found = isBypassed
      ? undefined
      : await finder.find(key, storedKey, requestedAt, signal, load)
    // An invalidation may have begun during the load.
    if (!found || isInvalidated(storedKey, found.text, requestedAt)) {
      const { text } = await finder.bypass(key, storedKey, requestedAt, signal, load)
      return (await entries.decode(text)).value
    }
    const { text, endsMs, currentAt, currentAtMs, unstored } = found
    const { value, refreshMs } = await entries.decode(text)
    near?.set(storedKey, value, text, endsMs - refreshMs, currentAt, currentAtMs, unstored)
    return value
  }

  /** Without `loadAll`, loads `concurrency` keys at a time, so that the later keys of a long list do not time out while they wait. */
  function findInTurns(loader: Loader, signal: AbortSignal | undefined): Finder {
    // The loads are dealt in turn to a fixed number of chains, and each chain runs one at a time.
    const chainCount = loadAll ? readsMax : concurrency
    const chains: Promise<LoadResult>[] = []
    let nextChain = 0
    const inTurn =
      (find: Loader['find']): Loader['find'] =>
      (...request) => {
        const index = nextChain
        nextChain = (nextChain + 1) % chainCount
        const begin = () =>
          signal?.aborted ? Promise.reject(abortedWaitError(signal)) : find(...request)
        chains[index] = chains[index]?.then(begin) ?? begin()
        return chains[index]
      }
    return { find: inTurn(loader.find), bypass: inTurn(loader.bypass) }
  }

  /** Bypasses the shared tier for all keys, because the cache is behind a table that it follows. */
  const readSource: Reader<Value>['readAll'] = (keys, signal) => {
    const since = tick()
    const finder = loads && findInTurns(loads, signal)
    const recent = followers.mayShareLoads() ? near : undefined
    return Promise.all(
      keys.map(async ([key, storedKey, load]) => {
        const hit = recent?.getBypassed(storedKey)
        if (hit) return hit
        counters.forRead(storedKey).misses += 1
        if (!finder) return undefined
        const found = await finder.bypass(key, storedKey, since, signal, load)
        const { text, endsMs, currentAt, currentAtMs = 0 } = found
        const { value, refreshMs } = await entries.decode(text)
        if (isInvalidated(storedKey, text, since)) return value
        const untilMs = Math.min(endsMs - refreshMs, currentAtMs + bypassedMs)
        recent?.set(storedKey, value, text, untilMs, currentAt, currentAtMs, 'bypassed')
        return value
      }),
    )
  }

  /** Reads at most `readsMax` keys, with one request to the shared tier for all that the near tier lacks. */
  const readPage: Reader<Value>['readAll'] = (keys, signal) => {
    if (followers.mustReadSource()) return readSource(keys, signal)
    const hits = keys.map(([, storedKey]) => near?.get(storedKey))
    const missing = keys.flatMap(([, storedKey], index) => (hits[index] ? [] : [storedKey]))
    if (missing.length === 0) return Promise.all(hits)
    const answers = calls.run(() =>
      shared.readAll(missing).then((all) => tags.filter(all.map(select))),
    )
    const finder = loads && findInTurns(loads, signal)
    const answerAt = async (index: number) => (await answers)[index] as CacheAnswer
    // `answers` has only the missing keys, in their order, so this advances only for those.
    let next = 0
    const values = keys.map(
      ([key, storedKey, load], index) =>
        hits[index] ?? read(key, storedKey, undefined, load, answerAt(next++), finder),
    )
    return untilAborted(Promise.all(values), signal)
  }

  const readPages: Reader<Value>['readAll'] = async (keys, signal) => {
    const values: (Value | undefined)[] = []
    for (let from = 0; from < keys.length; from += readsMax) {
      if (signal?.aborted) throw abortedWaitError(signal)
      values.push(...(await readPage(keys.slice(from, from + readsMax), signal)))
    }
    return values
  }

  return {
    read,
    // A stop must not come between two pages, or two turns of loads.
    readAll: (keys, signal) =>
      keys.length > Math.min(readsMax, concurrency)
        ? calls.run(() => readPages(keys, signal))
        : readPages(keys, signal),
    async isLive(answer) {
      const [{ value, leftMs }] = (await tags.filter([select(answer)])) as [CacheAnswer]
      return value !== undefined && leftMs >= entries.expiredMsOf(value)
    },
  }
}
