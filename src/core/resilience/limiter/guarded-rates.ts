/**
 * The rate store of a node, behind a timeout and a circuit breaker. A limiter runs before every request, so an unresponsive
 * store must not delay them all. A backlog in this process never opens the breaker: a flood would switch the limits off.
 *
 * There are two kinds of call, each with a breaker of its own:
 *
 * - `optional` calls have a fallback, so a failure becomes an `Undecided` result. Any failure of the store sets `failure`.
 * - `required` calls throw. Only a timeout during which nothing was answered sets `stall`.
 *
 * While a breaker is set, calls fail at once, and one in each `outageRetryMs` probes the store. A call checks the breaker
 * again when its turn in the queue has come. It compares it by identity with the one at its start, so that a probe passes the
 * breaker that it is probing, but no call passes a newer one.
 */

import {
  CapabilityMissingError,
  isHoldfastError,
  outcomeOf,
  UnavailableError,
} from '../../errors/errors.ts'
import type { HoldfastNode, Part } from '../../ports/node.ts'
import type {
  HitCount,
  HitRequest,
  RateAnswer,
  RateAsk,
  RateChange,
  RateStore,
} from '../../ports/rate-store.ts'
import { createResponseLimit, isStoreOverloaded } from '../../primitives/calls/response-limit.ts'
import { trackCalls } from '../../runtime/lifecycle/calls/running-calls.ts'
import { createLifecycle } from '../../runtime/lifecycle/lifecycle.ts'
import { trackOutage } from '../../runtime/lifecycle/outage.ts'
import { type Subscribers, subscribers } from '../../runtime/notifier.ts'
import { timeoutExecutor } from '../timeout.ts'
import { outageRetryMs } from './outage.ts'
import { type Attempt, createRateQueue, queuedMsMax, type Undecided } from './rate-queue.ts'

export interface GuardedRates extends Part {
  /** Tells waiting jobs that this process has given a stored key more room, or with `undefined` has changed a rate. */
  readonly raised: Subscribers<string | undefined>
  /**
   * @param leftMs shortens the waits for the store to open and for a turn, but not below the time that a response may take.
   * @throws only `invalid` errors, or if the node has stopped.
   */
  take(requests: readonly RateAsk[], leftMs?: number): Promise<RateAnswer | Undecided>
  /** Fails as `take` does. */
  refund(request: RateAsk): Promise<undefined | Undecided>
  /** This and `count` have no fallback, so they wait longer, and throw every failure. */
  change(change: RateChange): Promise<void>
  /** A hit that is shed gets a count above every limit. @param owner names the counters that share a turn. */
  count(owner: string, request: HitRequest): Promise<HitCount>
}

/** A longer silence counts as an outage. Opening gets longer, because it creates tables and loads code. */
const takeTimeoutMs = 1_000
const requiredTimeoutMs = 5_000
const openTimeoutMs = 10_000
const overloadCodes: ReadonlySet<string> = new Set(['busy', 'limit-exceeded'])
const shedHit: HitCount = { hits: Number.MAX_SAFE_INTEGER, ttlMs: outageRetryMs }

/** All limiters of a node share it. */
export function getRates(node: HoldfastNode): GuardedRates {
  return node.part('rates', 'rates', {}, () => ratesPart(node))
}

function ratesPart(node: HoldfastNode): GuardedRates {
  const { runtime } = node
  const { clock } = runtime
  const subject = 'the rate store of the node'
  const calls = trackCalls(node, subject)
  const queue = createRateQueue(node)
  const { running, signal, stopping } = createLifecycle(subject, {
    drain: calls.drain,
    close: async () => queue.close(),
  })
  const health = trackOutage(node, {
    task: 'the rate store',
    failedEvent: 'ratesLost',
    recoveredEvent: 'ratesFound',
    signal,
  })
  const takeLimit = createResponseLimit(node, { subject, timeoutMs: takeTimeoutMs })
  const openTimeout = timeoutExecutor(runtime, { timeoutMs: openTimeoutMs })
  const requiredLimit = createResponseLimit(node, { subject, timeoutMs: requiredTimeoutMs })
  /** Set after a timeout of `required`, so that calls do not pile up behind a store that hangs. */
  let stall: { readonly cause: unknown; retryAtMs: number } | undefined
  /** Counts the answers to `required` calls. */
  let responses = 0
  let store: RateStore | undefined
  /** Set after a failure of `optional`. `end` is the result of the calls that are not sent. */
  let failure: { readonly end: 'away' | 'overloaded'; retryAtMs: number } | undefined

  async function open(leftMs = openTimeoutMs): Promise<RateStore> {
    const caller = { remainingMs: () => Math.max(takeTimeoutMs, leftMs) }
    store ??= await openTimeout.execute(async () => {
      const opened = await node.port('rates')
      await opened.prepare?.().catch((error: unknown) => {
        if (outcomeOf(error) !== 'invalid') throw error
        // A wrong password or a missing privilege fails each call, but not the start of the node.
        health.failed(error)
      })
      return opened
    }, caller)
    return store
  }

  function onFailure(error: unknown): Undecided {
    if (signal.aborted) throw signal.reason
    if (outcomeOf(error) === 'invalid') throw error
    if (isStoreOverloaded(error)) return 'shed'
    health.failed(error)
    const end = isHoldfastError(error) && overloadCodes.has(error.code) ? 'overloaded' : 'away'
    failure = { end, retryAtMs: clock.monotonicMs() + outageRetryMs }
    return end
  }

  /** @param enqueue sends the request through `attempt` when its turn has come. */
  async function optional<T>(
    enqueue: (store: RateStore, attempt: Attempt) => Promise<T | Undecided>,
    leftMs?: number,
  ): Promise<T | Undecided> {
    stopping.throwIfAborted()
    const failureBefore = failure
    if (failure !== undefined) {
      const nowMs = clock.monotonicMs()
      if (nowMs < failure.retryAtMs) return failure.end
      // This call probes the store. Others keep failing fast meanwhile.
      failure.retryAtMs = nowMs + outageRetryMs
    }
    const end = calls.begin()
    try {
      const opened = store ?? (await open(leftMs).catch(onFailure))
      if (typeof opened === 'string') return opened
      const result = await enqueue(opened, async (request) => {
        if (failure !== undefined && failure !== failureBefore) return failure.end
        try {
          const response = await takeLimit(opened, request())
          health.recovered()
          failure = undefined
          return response
        } catch (error) {
          return onFailure(error)
        }
      })
      // A call that was shed during an outage has waited because of that outage.
      return result === 'shed' ? (failure?.end ?? result) : result
    } finally {
      end()
    }
  }

  async function required<T, Result>(
    request: (store: RateStore) => Promise<T>,
    enqueue: (send: () => Promise<T>) => Promise<Result>,
  ): Promise<Result> {
    stopping.throwIfAborted()
    const stallBefore = stall
    if (stall !== undefined) {
      const nowMs = clock.monotonicMs()
      if (nowMs < stall.retryAtMs) throw notResponding(stall.cause)
      stall.retryAtMs = nowMs + outageRetryMs
    }
    const responsesBefore = responses
    // `wasSent` is `false` if the store did not open. A timeout is then `not-applied`.
    function fail(cause: unknown, wasSent = true): never {
      if (signal.aborted || outcomeOf(cause) === 'invalid' || isStoreOverloaded(cause)) throw cause
      health.failed(cause)
      const isTimeout = isHoldfastError(cause) && cause.code === 'deadline-exceeded'
      // If other calls got a response meanwhile, only this key is stuck, as behind a row lock.
      const isSilent = isTimeout && responses === responsesBefore
      stall = isSilent ? { cause, retryAtMs: clock.monotonicMs() + outageRetryMs } : undefined
      throw isTimeout && !wasSent ? notResponding(cause) : cause
    }
    const end = calls.begin()
    try {
      const opened = store ?? (await open().catch((cause: unknown) => fail(cause, false)))
      return await enqueue(async () => {
        if (stall !== undefined && stall !== stallBefore) throw notResponding(stall.cause)
        const result = await requiredLimit(opened, request(opened)).catch(fail)
        health.recovered()
        stall = undefined
        responses += 1
        return result
      })
    } finally {
      end()
    }
  }

  async function hit(owner: string, request: HitRequest): Promise<HitCount> {
    try {
      const count = await required(
        (opened) => countIn(opened, request),
        (send) => queue.hit(owner, request.key, send),
      )
      if (count !== 'shed') return count
      if (stall !== undefined) throw notResponding(stall.cause)
    } catch (error) {
      if (!isStoreOverloaded(error)) throw error
    }
    // An error would let the request pass in a library that is set to fail open.
    return shedHit
  }

  return {
    ...running,
    raised: subscribers(),
    /** The node starts even if the engine is unreachable, but not if it has no rate store at all. */
    async start() {
      try {
        await open()
      } catch (error) {
        onFailure(error)
      }
    },
    take(requests, leftMs = openTimeoutMs) {
      const waitMs = Math.min(queuedMsMax, Math.max(takeTimeoutMs, leftMs))
      return optional((store, attempt) => queue.take({ store, requests, attempt, waitMs }), leftMs)
    },
    refund: (request) =>
      optional((opened, attempt) =>
        queue.change(request.key, () =>
          attempt(async () => void (await changeIn(opened, { kind: 'refund', ...request }))),
        ),
      ),
    change: (change) =>
      required(
        (opened) => changeIn(opened, change),
        (send) => queue.change(change.key, send),
      ),
    count: (owner, request) =>
      request.kind === 'hit'
        ? hit(owner, request)
        : required(
            (opened) => countIn(opened, request),
            (send) => queue.change(request.key, send),
          ),
  }
}

const notResponding = (cause: unknown): Error =>
  new UnavailableError('the rate store does not respond, so the call was not sent', { cause })

function changeIn(store: RateStore, change: RateChange): Promise<void> {
  return store.change?.(change) ?? refuse('change', `${change.kind}s`)
}

function countIn(store: RateStore, request: HitRequest): Promise<HitCount> {
  return store.count?.(request) ?? refuse('count', 'rate limit stores')
}

function refuse(method: string, feature: string): never {
  throw new CapabilityMissingError(
    `the driver for rates has no ${method}(), which ${feature} need; expected one that does: holdfast({ rates: … })`,
  )
}
