/**
 * Read-through with stampede protection. Of all processes that miss a key, the one that gets the fill lease loads it, and the
 * others poll until the value appears. If the store is unavailable, each process loads for itself, `concurrency` keys at a
 * time.
 */

import { errorFields } from '../../core/errors/describe-error.ts'
import { ClosedError, DeadlineExceededError } from '../../core/errors/errors.ts'
import { backoffMs } from '../../core/runtime/backoff.ts'
import { abortedWaitError, untilAborted } from '../../core/runtime/lifecycle/until-aborted.ts'
import { sleep } from '../../core/runtime/sleep.ts'
import type { CacheContext } from './context.ts'
import type { Cleanup } from './entries/cleanup.ts'
import type { Tags } from './entries/tags.ts'
import { selectVersion } from './entries/versions.ts'
import type { EntryCodec } from './entry.ts'
import { createLoadSlots, isShed, waitingLoadsMax } from './load-slots.ts'
import { createFailureNotices } from './loads/failure-notices.ts'
import { createFills, type LoadResult } from './loads/fills.ts'
import { createRefresh, type Refresh } from './loads/refreshes.ts'
import { createSourceCalls } from './loads/source-calls.ts'
import { type Load, retainMaxMs, type Settings } from './options.ts'
import { rethrowInvalid, type SharedTier } from './shared-tier.ts'
import { createSingleFlight, type Flight, type SingleFlight } from './single-flight.ts'
import type { Source } from './source.ts'

export interface Loader {
  /** @returns a value that was current at the `tick` or later. */
  find(
    key: string,
    storedKey: string,
    since: number,
    signal: AbortSignal | undefined,
    load?: Load<unknown>,
  ): Promise<LoadResult>
  /** Like `find`, but it neither reads nor fills the shared tier. */
  readonly bypass: Loader['find']
  readonly refresh: Refresh
  /** Called when the key changes, so that later readers do not wait for the load in flight. */
  detach(storedKey: string): void
  detachAll(): void
}

interface LoaderParts<Value> {
  readonly shared: SharedTier
  readonly entries: EntryCodec<Value>
  readonly tags: Tags
  readonly cleanup: Cleanup
  readonly source: Source<Value>
  readonly stopping: AbortSignal
}

const pollBackoff = { baseMs: 5, capMs: 200, jitter: 'equal' } as const
/** A waiter that has seen this many unusable entries loads without the lease, which a busy process could keep taking. */
const unusableMax = 3

export function createLoader<Value>(
  context: CacheContext,
  settings: Settings<Value>,
  parts: LoaderParts<Value>,
): Loader {
  const { node, name, stopped, calls, tick } = context
  const { timeoutMs, version = 1 } = settings
  const { shared, entries, tags, source } = parts
  const { clock, timers, random } = node.runtime
  const slots = createLoadSlots(node, settings)
  stopped.addEventListener('abort', () => slots.close(), { once: true })
  // The slots refuse first, and report it. This also bounds the keys that wait for the store or for another process.
  const flightsMax = source.loadAll ? 100_000 : 2 * waitingLoadsMax + settings.concurrency
  const flights = createSingleFlight<LoadResult>(stopped, flightsMax)
  const notices = createFailureNotices(context, shared)
  const sourceCalls = createSourceCalls(context, settings, source, slots)
  const fills = createFills(context, settings, { ...parts, sourceCalls, notices })

  const pauses = new Map<number, Promise<void>>()
  /** Keys in the same round poll together, so that their claims, and the loads that may follow, stay in batches. */
  function pauseAfter(round: number): Promise<void> {
    let pause = pauses.get(round)
    if (!pause) {
      const delayMs = backoffMs(pollBackoff, random, 'cache-wait', round)
      pause = sleep(timers, delayMs, { signal: stopped }).finally(() => pauses.delete(round))
      pauses.set(round, pause)
    }
    return pause
  }

  async function isUsable(text: string, leftMs: number): Promise<boolean> {
    const [current] = await tags.filter([{ value: text, leftMs }]).catch(() => []) // the shared tier reports it
    if (current?.value === undefined) return false
    try {
      return leftMs >= (await entries.decode(text)).expiredMs
    } catch (error) {
      node.observer.event('cacheValueRefused', { cache: name, ...errorFields(error) })
      return false
    }
  }

  /**
   * Polls the key until it has a usable value, or until this process may load it: because it has got the lease, the
   * store has failed, or the holder of the lease has announced that its load failed.
   */
  async function readOrLoad(
    key: string,
    storedKey: string,
    flight: Flight,
    load?: Load<unknown>,
  ): Promise<LoadResult> {
    // Allow for one crashed loader and its successor, even on an engine that counts in seconds.
    const waitMs = 2 * timeoutMs + 2_000
    const deadlineMs = clock.monotonicMs() + waitMs
    /**
     * The stored entry, if this process cannot use it. The next claim then asks for the lease although the entry is
     * fresh.
     */
    let unusable: string | undefined
    let unusableCount = 0
    let hasLoadFailed: (() => Promise<boolean>) | undefined

    /** @returns `undefined` while another process has the fill lease. */
    async function attempt(): Promise<LoadResult | undefined> {
      const currentAt = tick()
      const requestedMs = clock.monotonicMs()
      const staleMs = unusable === undefined ? 0 : retainMaxMs
      const answer = await fills.claim(storedKey, staleMs).catch(rethrowInvalid)
      const right = answer?.right
      const { value: text, leftMs } = selectVersion(answer ?? { leftMs: 0 }, version)
      const isNew = text !== undefined && text !== unusable
      if (isNew && (await isUsable(text, leftMs))) {
        await fills.release(right)
        return { text, endsMs: requestedMs + leftMs, currentAt, currentAtMs: requestedMs }
      }
      if (isNew) unusableCount += 1
      unusable = text
      if (answer && !right && unusableCount < unusableMax) {
        // Only the unusable entry may be in the way, so there is nothing to wait for yet.
        if (isNew && staleMs === 0) return attempt()
        hasLoadFailed ??= notices.watch(storedKey)
        if (!(await hasLoadFailed())) return undefined
      }
      try {
        return await fills.loadAndFill(key, { answer, requestedMs }, flight, load)
      } catch (error) {
        // One waiter takes over from an abandoned load. So it does after a timeout or a refusal, when the source may be overloaded.
        const isHandedOver =
          flight.isAborted || isShed(error) || clock.monotonicMs() - requestedMs >= timeoutMs
        await (isHandedOver ? fills.release(right) : fills.giveUp(right))
        throw stopped.aborted ? stopped.reason : error
      }
    }
    for (let round = 1; clock.monotonicMs() < deadlineMs; round += 1) {
      const result = await calls.run(attempt)
      if (result) return result
      if (flight.isAborted) throw abortedWaitError(flight.signal)
      await untilAborted(pauseAfter(round), flight.canBeAbandoned ? flight.signal : undefined)
    }
    throw new DeadlineExceededError(
      'not-applied',
      `other processes did not load a key of the cache "${name}" within ${waitMs} ms`,
    )
  }

  function loadUncached(
    key: string,
    _: string,
    flight: Flight,
    load?: Load<unknown>,
  ): Promise<LoadResult> {
    const claim = { answer: { leftMs: 0 }, requestedMs: clock.monotonicMs() }
    return calls.run(() => fills.loadAndFill(key, claim, flight, load))
  }

  /** Lets the callers of one key in this process share a flight of `work`. */
  const coalesced =
    (among: SingleFlight<LoadResult>, work: typeof readOrLoad): Loader['find'] =>
    (key, storedKey, since, signal, load) =>
      slots.waitFor(key, async () => {
        let isOwn = false
        function begin(flight: Flight): Promise<LoadResult> {
          isOwn = true
          return work(key, storedKey, flight, load)
        }
        // A stopping node may refuse the caller that began the flight, and still admit this one.
        const join = (): Promise<LoadResult> =>
          among.join(storedKey, begin, signal).catch((error: unknown) => {
            if (isOwn || stopped.aborted || !(error instanceof ClosedError)) throw error
            return join()
          })
        const result = await join()
        // The joined load may predate a change that this caller has seen. The next load cannot.
        return result.currentAt > since ? result : join()
      })

  return {
    find: coalesced(flights, readOrLoad),
    bypass: coalesced(createSingleFlight(stopped, flightsMax), loadUncached),
    refresh: createRefresh(context, settings, fills, parts.stopping),
    detach: flights.detach,
    detachAll: flights.detachAll,
  }
}
