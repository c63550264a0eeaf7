/**
 * Calls `load` and `loadAll` within the time limit and the concurrency limit of the cache.
 */

import {
  DeadlineExceededError,
  InvalidArgumentError,
  isRefusal,
} from '../../../core/errors/errors.ts'
import { markCrossed, throwIfRefusal } from '../../../core/errors/inner-outcome.ts'
import { requireInteger } from '../../../core/options/arguments.ts'
import { isAborted } from '../../../core/resilience/attempt-scope.ts'
import type { ExecuteOptions } from '../../../core/resilience/executor.ts'
import { timeoutExecutor } from '../../../core/resilience/timeout.ts'
import { limitCall } from '../../../core/runtime/lifecycle/calls/call-limit.ts'
import { settledWithin } from '../../../core/runtime/sleep.ts'
import type { CacheContext } from '../context.ts'
import { type CacheKey, toKeyText, toTagKeys } from '../entries/keys.ts'
import type { LoadSlots } from '../load-slots.ts'
import { retainMaxMs, type Settings } from '../options.ts'
import type { Flight } from '../single-flight.ts'
import { FailedKey, type Source, type SourceLoad, type SourceLoadAll } from '../source.ts'
import { createBatches } from './batches.ts'

/** The load of one key. The source sets `tagKeys` and `freshMs`. */
export interface LoadRequest {
  readonly key: string
  readonly flight: Flight
  /** Replaces that of the cache. */
  readonly load: SourceLoad | undefined
  readonly isRefresh: boolean
  tagKeys: readonly string[]
  freshMs: number | undefined
}

export interface SourceCalls {
  load(request: LoadRequest): Promise<unknown>
  /** Announces that a load may follow this claim, so that a batch can wait for it. */
  expect(claim: Promise<unknown>): void
}

export function createSourceCalls<Value>(
  { node, name, stopped, counters }: CacheContext,
  { timeoutMs, staleMs }: Settings<Value>,
  { load, loadAll }: Source<Value>,
  slots: LoadSlots,
): SourceCalls {
  const { runtime, observer } = node
  const timed = timeoutExecutor(runtime, { timeoutMs })
  const subject = `a load of the cache "${name}"`
  /** A load that ignores its signal must not keep the fill lease beyond a shutdown. */
  const untilStopped = { subject, signal: stopped, outcome: 'not-applied' } as const

  /** @param work gets a function for its signal, which is expensive to create and often unused. */
  function call<Result>(
    requests: readonly LoadRequest[],
    caller: ExecuteOptions,
    work: (signal: () => AbortSignal) => Promise<Result>,
  ): Promise<Result> {
    const keys = requests.map(({ key }) => key)
    const isRefresh = requests.every((request) => request.isRefresh)
    const beganMs = runtime.clock.monotonicMs()
    let hasBegun = false
    const loading = timed.execute((attempt) => {
      const signal = () => (stopped.aborted ? stopped : attempt.signal)
      function begin(): Promise<Result> {
        hasBegun = true
        counters.forUpdate().loads += 1
        return observer.span('cache load', { attributes: { cache: name } }, async () => {
          try {
            return throwIfRefusal(await work(signal))
          } catch (error) {
            throw markCrossed(error)
          }
        })
      }
      const slot = {
        keys,
        isRefresh,
        deadlineMs: beganMs + timeoutMs,
        isAborted: () => stopped.aborted || isAborted(attempt),
        signal: requests[0]?.flight.canBeAbandoned ? signal : undefined,
      }
      return limitCall(runtime, untilStopped, () => slots.run(slot, begin))
    }, caller)
    loading.then(
      () => counters.recent.addLoad(runtime.clock.monotonicMs() - beganMs),
      (error: unknown) => {
        const isAbandoned = stopped.aborted || caller.signal?.aborted
        if (!isAbandoned && !isRefusal(error)) counters.forUpdate().loadFailures += 1
      },
    )
    return loading.catch((error: unknown) => {
      if (hasBegun || !(error instanceof DeadlineExceededError)) throw error
      const message = `${subject} found no free slot within ${timeoutMs} ms`
      throw new DeadlineExceededError('not-applied', message, { details: { timeoutMs } })
    })
  }

  function addTags(request: LoadRequest | undefined, tags: readonly string[]): void {
    if (request) request.tagKeys = toTagKeys(runtime, name, tags, request.tagKeys)
  }
  function setFreshMs(request: LoadRequest | undefined, freshMs: number): void {
    requireInteger(`freshMs of ${subject}`, freshMs, 1, retainMaxMs - staleMs)
    if (request) request.freshMs = freshMs
  }

  const loadOne = (request: LoadRequest): Promise<unknown> =>
    call([request], request.flight, (signal) =>
      (request.load ?? (load as SourceLoad))(request.key, {
        get signal() {
          return signal()
        },
        addTags: (tags) => addTags(request, tags),
        setFreshMs: (freshMs) => setFreshMs(request, freshMs),
      }),
    )
  if (!loadAll) return { load: loadOne, expect() {} }

  /** @returns `undefined` for a single key that `load` can load, in the async context of its caller. */
  async function loadBatch(
    batch: ReadonlyMap<string, LoadRequest>,
  ): Promise<ReadonlyMap<string, unknown> | undefined> {
    if (batch.size === 1 && load) return undefined
    const requests = [...batch.values()]
    const find = (key: CacheKey) => batch.get(toKeyText(`key in ${subject}`, key))
    const run = () =>
      call(requests, { signal: whenAllAbandoned(requests) ?? stopped }, (signal) =>
        (loadAll as SourceLoadAll)([...batch.keys()], {
          signal: signal(),
          addTags: (key, tags) => addTags(find(key), tags),
          setFreshMs: (key, freshMs) => setFreshMs(find(key), freshMs),
        }),
      )
    // Its callers were admitted, so it may use the node while that stops.
    return runtime.callGate ? runtime.callGate.within(run) : run()
  }
  const batches = createBatches(runtime.timers, loadBatch, () => {
    const free = slots.whenFree()
    return free && settledWithin(runtime.timers, timeoutMs / 10, free)
  })
  async function loadInBatch(request: LoadRequest): Promise<unknown> {
    const values = await batches.add(request.key, request)
    if (!values) return loadOne(request)
    const value = values.get(request.key)
    if (isRefusal(value)) throw markCrossed(value)
    if (!(value instanceof FailedKey)) return value
    counters.forUpdate().loadFailures += 1
    throw new InvalidArgumentError(value.reason)
  }
  return {
    expect: batches.expect,
    // The time for which a batch lingers counts towards the limit.
    load: (request) =>
      slots.whenFree() ? timed.execute(() => loadInBatch(request)) : loadInBatch(request),
  }
}

/** @returns `undefined` if one of the callers cannot leave. */
function whenAllAbandoned(requests: readonly LoadRequest[]): AbortSignal | undefined {
  if (!requests.every(({ flight }) => flight.canBeAbandoned)) return undefined
  const all = new AbortController()
  let left = requests.length
  for (const { flight } of requests) {
    function leave(): void {
      left -= 1
      if (left === 0) all.abort(flight.signal.reason)
    }
    if (flight.isAborted) leave()
    else flight.signal.addEventListener('abort', leave, { once: true })
  }
  return all.signal
}
