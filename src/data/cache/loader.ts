/**
 * Read-through with stampede protection. Of all processes that miss a key, the one that gets the fill lease loads it, and the
 * others poll until the value appears. If the store is unavailable, each process loads for itself, `concurrency` keys at a
 * time.
 */

import { errorFields } from '../../errors/describe-error.ts'
import { throwIfRefusal } from '../../errors/inner-outcome.ts'
import { ClosedError, DeadlineExceededError, outcomeOf } from '../../errors.ts'
import type { FillRight } from '../../ports/data/cache-store.ts'
import { timeoutExecutor } from '../../resilience/timeout.ts'
import { backoffMs } from '../../runtime/backoff.ts'
import { limitCall } from '../../runtime/lifecycle/calls/call-limit.ts'
import { sleep } from '../../runtime/sleep.ts'
import type { CacheContext } from './context.ts'
import type { Cleanup } from './entries/cleanup.ts'
import { toTagKeys } from './entries/keys.ts'
import type { Tags } from './entries/tags.ts'
import type { EntryCodec } from './entry.ts'
import { createLoadSlots } from './load-slots.ts'
import { retainMaxMs, type Settings } from './options.ts'
import { rethrowInvalid, type SharedTier } from './shared-tier.ts'
import { createSingleFlight } from './single-flight.ts'
import type { SourceLoad } from './source.ts'

export interface LoadResult {
  readonly text: string
  /** The expiry time on the monotonic clock. It is 0 if the value was not stored, so that it is not cached locally. */
  readonly endsMs: number
  /** A `tick` at which this value included every completed change. */
  readonly currentAt: number
}

export interface Loader {
  /** @returns a value that was current at the `tick` or later. */
  find(
    key: string,
    storedKey: string,
    since: number,
    signal: AbortSignal | undefined,
  ): Promise<LoadResult>
  /** Reloads in the background, unless another caller is loading or the remaining TTL now exceeds `staleMs`. */
  refresh(key: string, storedKey: string, staleMs: number): void
  /** Called when the key changes, so that later readers do not wait for the load in flight. */
  detach(storedKey: string): void
  detachAll(): void
}

interface LoaderParts<Value> {
  readonly shared: SharedTier
  readonly entries: EntryCodec<Value>
  readonly tags: Tags
  readonly cleanup: Cleanup
  readonly load: SourceLoad
}

const pollBackoff = { baseMs: 5, capMs: 200, jitter: 'equal' } as const
/** After a failed refresh, no process refreshes that key for this long. */
const failedPauseMs = 1_000
/** A waiter that has seen this many unusable entries loads without the lease, which a busy process could keep taking. */
const unusableMax = 3

export function createLoader<Value>(
  { node, name, stopped, calls, counters, tick, pause }: CacheContext,
  { timeoutMs, concurrency }: Settings<Value>,
  { shared, entries, tags, cleanup, load }: LoaderParts<Value>,
): Loader {
  const { runtime, observer } = node
  const { clock, timers, random } = runtime
  const timed = timeoutExecutor(runtime, { timeoutMs })
  const slots = createLoadSlots(timers, { name, concurrency, timeoutMs })
  const flights = createSingleFlight<LoadResult>(stopped)
  const refreshes = createSingleFlight<boolean>(stopped)
  const refreshing = new Set<string>()
  /** A load that ignores its signal must not keep the fill lease beyond a shutdown. */
  const untilStopped = {
    subject: `a load of the cache "${name}"`,
    signal: stopped,
    outcome: 'not-applied',
  } as const

  /** Errors are ignored, because an unreleased lease expires. */
  async function release(lease: FillRight | undefined): Promise<void> {
    if (lease) await shared.execute((store) => store.release(lease)).catch(() => {})
  }

  async function loadAndFill(
    key: string,
    lease: FillRight | undefined,
    signal: AbortSignal,
    isRefresh = false,
  ): Promise<LoadResult> {
    const position = lease && (await tags.position())
    let tagKeys: readonly string[] = []
    function addTags(more: readonly string[]): void {
      tagKeys = toTagKeys(runtime, name, more, tagKeys)
    }
    const [loadedAt, beganMs] = [tick(), clock.monotonicMs()]
    const callLoad = ({ signal }: { readonly signal: AbortSignal }): Promise<unknown> =>
      slots.run(key, signal, () => {
        counters.forUpdate().loads += 1
        return observer.span('cache load', { attributes: { cache: name } }, async () =>
          throwIfRefusal(await load(key, { signal, addTags })),
        )
      })
    const value = await timed.execute(
      (attempt) => limitCall(runtime, untilStopped, () => callLoad(attempt)),
      { signal },
    )
    const nowMs = clock.monotonicMs()
    observer.measure('cacheLoadMs', nowMs - beganMs, { cache: name })
    let { text, retainMs, withTags } = await entries.encode(value, nowMs - beganMs)
    const filledAt = tick()
    try {
      if (lease && tagKeys.length > 0) {
        text = withTags(await tags.versions(tagKeys, retainMs))
        if (await tags.mayBeDeletedSince(position, tagKeys)) {
          // A version that no tag has makes this a miss, which shows the waiters that a load was discarded.
          const discarded = withTags([[tagKeys[0] as string, random.id('cache-tag')]])
          if (isRefresh) await release(lease)
          else await shared.execute((store) => store.fill(lease, discarded, timeoutMs))
          return { text, endsMs: 0, currentAt: loadedAt }
        }
      }
      if (lease && (await shared.execute((store) => store.fill(lease, text, retainMs)))) {
        cleanup.countWrite()
        return { text, endsMs: nowMs + retainMs, currentAt: filledAt }
      }
    } catch (error) {
      if (outcomeOf(error) === 'invalid')
        observer.event('cacheValueRefused', { cache: name, ...errorFields(error) })
      runtime.tasks.spawn('cache-release', () => release(lease))
    }
    return { text, endsMs: 0, currentAt: loadedAt }
  }

  async function isUsable(text: string, leftMs: number): Promise<boolean> {
    const [current] = await tags.filter([{ value: text, leftMs }]).catch(() => []) // the shared tier reports it
    if (current?.value === undefined) return false
    try {
      return leftMs >= (await entries.decode(text)).expiredMs
    } catch (error) {
      observer.event('cacheValueRefused', { cache: name, ...errorFields(error) })
      return false
    }
  }

  async function readOrLoad(
    key: string,
    storedKey: string,
    signal: AbortSignal,
  ): Promise<LoadResult> {
    // Allow for one crashed loader and its successor, even on an engine that counts in seconds.
    const waitMs = 2 * timeoutMs + 2_000
    const deadlineMs = clock.monotonicMs() + waitMs
    let unusable: string | undefined
    let unusableCount = 0
    /** @returns `undefined` while another process has the fill lease. */
    async function attempt(): Promise<LoadResult | undefined> {
      const [currentAt, requestedMs] = [tick(), clock.monotonicMs()]
      const claim = { ttlMs: timeoutMs, staleMs: unusable === undefined ? 0 : retainMaxMs }
      const response = await shared.read(storedKey, claim).catch(rethrowInvalid)
      const { value: text, leftMs = 0, right } = response ?? {}
      if (text !== undefined && text !== unusable && (await isUsable(text, leftMs))) {
        await release(right)
        return { text, endsMs: requestedMs + leftMs, currentAt }
      }
      if (text !== undefined && text !== unusable) unusableCount += 1
      unusable = text
      if (right || !response || unusableCount >= unusableMax) {
        return loadAndFill(key, right, signal).catch(async (error: unknown) => {
          await release(right)
          throw stopped.aborted ? stopped.reason : error
        })
      }
      return undefined
    }
    for (let round = 1; clock.monotonicMs() < deadlineMs; round += 1) {
      const result = await calls.run(attempt)
      if (result) return result
      await sleep(timers, backoffMs(pollBackoff, random, 'cache-wait', round), { signal })
    }
    throw new DeadlineExceededError(
      'not-applied',
      `other processes did not load a key of the cache "${name}" within ${waitMs} ms`,
    )
  }

  /** @returns whether it got the fill lease. */
  async function refresh(
    key: string,
    storedKey: string,
    staleMs: number,
    signal: AbortSignal,
  ): Promise<boolean> {
    const { right } = await shared.read(storedKey, { ttlMs: timeoutMs, staleMs })
    if (!right) return false
    await loadAndFill(key, right, signal, true).catch(async (error: unknown) => {
      if (!stopped.aborted) {
        observer.event('cacheRefreshFailed', { cache: name, ...errorFields(error) })
        await pause(failedPauseMs)
      }
      await release(right)
    })
    return true
  }

  return {
    find: (key, storedKey, since, signal) =>
      slots.waitFor(key, async () => {
        let isOwn = false
        function begin(abandoned: AbortSignal): Promise<LoadResult> {
          isOwn = true
          return readOrLoad(key, storedKey, abandoned)
        }
        // A stopping node may refuse the caller that began the flight, and still admit this one.
        const join = (): Promise<LoadResult> =>
          flights.join(storedKey, begin, signal).catch((error: unknown) => {
            if (isOwn || stopped.aborted || !(error instanceof ClosedError)) throw error
            return join()
          })
        const result = await join()
        // The joined load may predate a change that this caller has seen. The next load cannot.
        return result.currentAt > since ? result : join()
      }),
    refresh(key, storedKey, staleMs) {
      if (refreshing.has(key)) return
      refreshing.add(key)
      // The shared tier reports its own failures, and the next reader tries again.
      const end = () => refreshing.delete(key)
      refreshes
        .join(key, (signal) => calls.run(() => refresh(key, storedKey, staleMs, signal)), undefined)
        .then((wasLeased) => (wasLeased ? undefined : pause(pollBackoff.capMs)))
        .then(end, end)
    },
    detach: flights.detach,
    detachAll: flights.detachAll,
  }
}
