/**
 * Read-through with stampede protection. Of all processes that miss a key, the one that gets the fill lease loads it, and the
 * others poll until the value appears. If the store is unavailable, each process loads for itself, `concurrency` keys at a
 * time.
 */

import { errorFields } from '../../errors/describe-error.ts'
import { throwIfRefusal } from '../../errors/inner-outcome.ts'
import { DeadlineExceededError, outcomeOf } from '../../errors.ts'
import type { FillRight } from '../../ports/data/cache-store.ts'
import { timeoutExecutor } from '../../resilience/timeout.ts'
import { backoffMs } from '../../runtime/backoff.ts'
import { sleep } from '../../runtime/sleep.ts'
import type { CacheContext } from './context.ts'
import type { Entries } from './entry.ts'
import { loadSlots } from './load-slots.ts'
import { retainMaxMs, type Settings } from './options.ts'
import { type SharedTier, unlessInvalid } from './shared-tier.ts'
import { singleFlight } from './single-flight.ts'
import type { SourceLoad } from './source.ts'

export interface Found {
  readonly text: string
  /** The expiry time on the monotonic clock. It is 0 if the value was not stored, so that it is not cached locally. */
  readonly endsMs: number
  /** A `tick` at which this value included every completed change. */
  readonly currentAt: number
}

export interface Loader {
  /** @returns a value that was current at the `tick` or later. */
  find(key: string, since: number, signal: AbortSignal | undefined): Promise<Found>
  /** Reloads in the background, unless another caller is loading or the remaining TTL now exceeds `staleMs`. */
  refresh(key: string, staleMs: number): void
  /** Called when the key changes, so that later readers do not wait for the load in flight. */
  detach(key: string): void
}

const looks = { baseMs: 5, capMs: 200, jitter: 'equal' } as const
/** After a failed refresh, no process refreshes that key for this long. */
const failedPauseMs = 1_000

export function loader<Value>(
  { node, name, over, counters, tick, pause }: CacheContext,
  { timeoutMs, concurrency }: Settings<Value>,
  { shared, entries, load }: { shared: SharedTier; entries: Entries<Value>; load: SourceLoad },
): Loader {
  const { runtime, observer } = node
  const { clock, timers, random } = runtime
  const timed = timeoutExecutor(runtime, { timeoutMs })
  const slots = loadSlots(timers, { name, concurrency, timeoutMs })
  const flights = singleFlight<Found>(over)
  const refreshes = singleFlight<void>(over)
  const refreshing = new Set<string>()

  /** Errors are ignored, because an unreleased lease expires. */
  async function release(right: FillRight | undefined): Promise<void> {
    if (right) await shared.ask((store) => store.release(right)).catch(() => {})
  }

  async function loadAndFill(
    key: string,
    right: FillRight | undefined,
    signal: AbortSignal,
  ): Promise<Found> {
    const [loadedAt, beganMs] = [tick(), clock.monotonicMs()]
    const value = await timed.execute(
      (attempt) =>
        slots.run(key, attempt.signal, () => {
          counters.changing().loads += 1
          return observer.span('cache load', { attributes: { cache: name } }, async () =>
            throwIfRefusal(await load(key, { signal: attempt.signal })),
          )
        }),
      { signal },
    )
    const nowMs = clock.monotonicMs()
    observer.measure('cacheLoadMs', nowMs - beganMs, { cache: name })
    const { text, retainMs } = await entries.encode(value, nowMs - beganMs)
    const filledAt = tick()
    try {
      const isFilled = right && (await shared.ask((store) => store.fill(right, text, retainMs)))
      if (isFilled) return { text, endsMs: nowMs + retainMs, currentAt: filledAt }
    } catch (error) {
      if (outcomeOf(error) === 'invalid')
        observer.event('cacheValueRefused', { cache: name, ...errorFields(error) })
      void release(right)
    }
    return { text, endsMs: 0, currentAt: loadedAt }
  }

  async function isUsable(text: string, leftMs: number): Promise<boolean> {
    try {
      return leftMs >= (await entries.decode(text)).expiredMs
    } catch (error) {
      observer.event('cacheValueRefused', { cache: name, ...errorFields(error) })
      return false
    }
  }

  async function fly(key: string, signal: AbortSignal): Promise<Found> {
    // Allow for one crashed loader and its successor, even on an engine that counts in seconds.
    const waitMs = 2 * timeoutMs + 2_000
    const deadlineMs = clock.monotonicMs() + waitMs
    let unusable: string | undefined
    for (let round = 1; clock.monotonicMs() < deadlineMs; round += 1) {
      const [currentAt, askedMs] = [tick(), clock.monotonicMs()]
      const claim = { ttlMs: timeoutMs, staleMs: unusable === undefined ? 0 : retainMaxMs }
      const answer = await shared.read(key, claim).catch(unlessInvalid)
      const { value: text, leftMs = 0, right } = answer ?? {}
      if (text !== undefined && text !== unusable && (await isUsable(text, leftMs))) {
        await release(right)
        return { text, endsMs: askedMs + leftMs, currentAt }
      }
      unusable = text
      if (right || !answer) {
        return loadAndFill(key, right, signal).catch(async (error: unknown) => {
          await release(right)
          throw error
        })
      }
      await sleep(timers, backoffMs(looks, random, 'cache-wait', round), { signal })
    }
    throw new DeadlineExceededError(
      'not-applied',
      `other processes did not load a key of the cache "${name}" within ${waitMs} ms`,
    )
  }

  async function refresh(key: string, staleMs: number, signal: AbortSignal): Promise<void> {
    const { right } = await shared.read(key, { ttlMs: timeoutMs, staleMs })
    if (!right) return pause(looks.capMs)
    await loadAndFill(key, right, signal).catch(async (error: unknown) => {
      if (!over.aborted) {
        observer.event('cacheRefreshFailed', { cache: name, ...errorFields(error) })
        await pause(failedPauseMs)
      }
      await release(right)
    })
  }

  return {
    find: (key, since, signal) =>
      slots.waitFor(key, async () => {
        const join = () => flights.join(key, (unwanted) => fly(key, unwanted), signal)
        const found = await join()
        // The joined load may predate a change that this caller has seen. The next load cannot.
        return found.currentAt > since ? found : join()
      }),
    refresh(key, staleMs) {
      if (refreshing.has(key)) return
      refreshing.add(key)
      // The shared tier reports its own failures, and the next reader tries again.
      const end = () => refreshing.delete(key)
      refreshes.join(key, (signal) => refresh(key, staleMs, signal), undefined).then(end, end)
    },
    detach: flights.detach,
  }
}
