/**
 * The rate store of a node, behind a timeout and a circuit breaker. A limiter runs before every request, so an unresponsive
 * store must not delay them all.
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
import { trackCalls } from '../../runtime/lifecycle/calls/running-calls.ts'
import { createLifecycle } from '../../runtime/lifecycle/lifecycle.ts'
import { trackOutage } from '../../runtime/lifecycle/outage.ts'
import { timeoutExecutor } from '../timeout.ts'
import { outageRetryMs } from './outage.ts'

export interface GuardedRates extends Part {
  /**
   * @param leftMs shortens the wait for the store to open, but not below the time that a response may take.
   * @throws only `invalid` errors, or if the node has stopped.
   */
  take(requests: readonly RateAsk[], leftMs?: number): Promise<RateAnswer | 'away' | 'overloaded'>
  /** Fails as `take` does. */
  refund(request: RateAsk): Promise<undefined | 'away' | 'overloaded'>
  /** This and `count` have no fallback, so they wait longer, and throw every failure. */
  change(change: RateChange): Promise<void>
  count(request: HitRequest): Promise<HitCount>
}

/** A slower response counts as an outage. Opening gets longer, because it creates tables and loads code. */
const takeTimeoutMs = 1_000
const requiredTimeoutMs = 5_000
const openTimeoutMs = 10_000
const overloadCodes: ReadonlySet<string> = new Set(['busy', 'limit-exceeded'])

/** All limiters of a node share it. */
export function getRates(node: HoldfastNode): GuardedRates {
  return node.part('rates', 'rates', {}, () => ratesPart(node))
}

function ratesPart(node: HoldfastNode): GuardedRates {
  const { runtime } = node
  const { clock } = runtime
  const subject = 'the rate store of the node'
  const calls = trackCalls(node, subject)
  const { running, signal, stopping } = createLifecycle(subject, { drain: calls.drain })
  const health = trackOutage(node, {
    task: 'the rate store',
    failedEvent: 'ratesLost',
    recoveredEvent: 'ratesFound',
    signal,
  })
  const takeTimeout = timeoutExecutor(runtime, { timeoutMs: takeTimeoutMs })
  const openTimeout = timeoutExecutor(runtime, { timeoutMs: openTimeoutMs })
  const requiredTimeout = timeoutExecutor(runtime, { timeoutMs: requiredTimeoutMs })
  /** Set after a timeout of `required`, so that calls do not pile up behind a store that hangs. */
  let stall: { readonly cause: unknown; retryAtMs: number } | undefined
  let responses = 0
  let store: RateStore | undefined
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

  function onFailure(error: unknown): 'away' | 'overloaded' {
    if (signal.aborted) throw signal.reason
    if (outcomeOf(error) === 'invalid') throw error
    health.failed(error)
    const end = isHoldfastError(error) && overloadCodes.has(error.code) ? 'overloaded' : 'away'
    failure = { end, retryAtMs: clock.monotonicMs() + outageRetryMs }
    return end
  }

  async function optional<T>(
    call: (store: RateStore) => Promise<T>,
    leftMs?: number,
  ): Promise<T | 'away' | 'overloaded'> {
    stopping.throwIfAborted()
    if (failure !== undefined) {
      const nowMs = clock.monotonicMs()
      if (nowMs < failure.retryAtMs) return failure.end
      // This call probes the store. Others keep failing fast meanwhile.
      failure.retryAtMs = nowMs + outageRetryMs
    }
    const end = calls.begin()
    try {
      const opened = store ?? (await open(leftMs))
      const result = await takeTimeout.execute(() => call(opened))
      health.recovered()
      failure = undefined
      return result
    } catch (error) {
      return onFailure(error)
    } finally {
      end()
    }
  }

  async function required<T>(call: (store: RateStore) => Promise<T>): Promise<T> {
    stopping.throwIfAborted()
    if (stall !== undefined) {
      const nowMs = clock.monotonicMs()
      if (nowMs < stall.retryAtMs) throw notResponding(stall.cause)
      stall.retryAtMs = nowMs + outageRetryMs
    }
    let opened = store
    const responsesBefore = responses
    const end = calls.begin()
    try {
      opened ??= await open()
      const result = await requiredTimeout.execute(call.bind(undefined, opened))
      health.recovered()
      stall = undefined
      responses += 1
      return result
    } catch (cause) {
      if (signal.aborted || outcomeOf(cause) === 'invalid') throw cause
      health.failed(cause)
      const isTimeout = isHoldfastError(cause) && cause.code === 'deadline-exceeded'
      // If other calls got a response meanwhile, only this key is stuck, as behind a row lock.
      const isSilent = isTimeout && responses === responsesBefore
      stall = isSilent ? { cause, retryAtMs: clock.monotonicMs() + outageRetryMs } : undefined
      throw isTimeout && opened === undefined ? notResponding(cause) : cause
    } finally {
      end()
    }
  }

  return {
    ...running,
    /** The node starts even if the engine is unreachable, but not if it has no rate store at all. */
    async start() {
      try {
        await open()
      } catch (error) {
        onFailure(error)
      }
    },
    take: (requests, leftMs) => optional((opened) => opened.take(requests), leftMs),
    refund: (request) =>
      optional(async (opened) => void (await changeIn(opened, { kind: 'refund', ...request }))),
    change: (change) => required((opened) => changeIn(opened, change)),
    count: (request) =>
      required((opened) => opened.count?.(request) ?? refuse('count', 'rate limit stores')),
  }
}

const notResponding = (cause: unknown): Error =>
  new UnavailableError('the rate store does not respond, so the call was not sent', { cause })

function changeIn(store: RateStore, change: RateChange): Promise<void> {
  return store.change?.(change) ?? refuse('change', `${change.kind}s`)
}

function refuse(method: string, feature: string): never {
  throw new CapabilityMissingError(
    `the driver for rates has no ${method}(), which ${feature} need; expected one that does: holdfast({ rates: … })`,
  )
}
