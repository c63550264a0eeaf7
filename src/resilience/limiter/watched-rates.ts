/**
 * The rate store of a node, behind a timeout and a circuit breaker. A limiter runs before every request, so an unresponsive
 * store must not delay them all.
 */

import { isHoldfastError, outcomeOf } from '../../errors.ts'
import type { HoldfastNode, Part } from '../../ports/node.ts'
import type { RateAnswer, RateAsk, RateStore } from '../../ports/rate-store.ts'
import { createLifecycle } from '../../runtime/lifecycle/lifecycle.ts'
import { trackOutage } from '../../runtime/lifecycle/outage.ts'
import { timeoutExecutor } from '../timeout.ts'
import { pauseMs } from './outage.ts'

export interface WatchedRates extends Part {
  /** @throws only `invalid` errors, or if the node has stopped. */
  take(asks: readonly RateAsk[]): Promise<RateAnswer | 'away' | 'overloaded'>
}

/** A slower response counts as an outage. Opening gets longer, because it creates tables and loads code. */
const answerMs = 1_000
const openingMs = 10_000
const overloadCodes: ReadonlySet<string> = new Set(['busy', 'limit-exceeded'])

/** All limiters of a node share it. */
export function ratesOf(node: HoldfastNode): WatchedRates {
  return node.part('rates', 'rates', {}, () => ratesPart(node))
}

function ratesPart(node: HoldfastNode): WatchedRates {
  const { runtime } = node
  const { clock } = runtime
  const { running, signal } = createLifecycle('the rate store of the node')
  const health = trackOutage(node, {
    task: 'the rate store',
    failedEvent: 'ratesLost',
    recoveredEvent: 'ratesFound',
    signal,
  })
  const answering = timeoutExecutor(runtime, { timeoutMs: answerMs })
  const opening = timeoutExecutor(runtime, { timeoutMs: openingMs })
  let store: RateStore | undefined
  let failure: { readonly end: 'away' | 'overloaded'; askAgainAtMs: number } | undefined

  async function open(): Promise<RateStore> {
    store ??= await opening.execute(() => node.port('rates'))
    return store
  }

  function failed(error: unknown): 'away' | 'overloaded' {
    if (signal.aborted) throw signal.reason
    if (outcomeOf(error) === 'invalid') throw error
    health.failed(error)
    const end = isHoldfastError(error) && overloadCodes.has(error.code) ? 'overloaded' : 'away'
    failure = { end, askAgainAtMs: clock.monotonicMs() + pauseMs }
    return end
  }

  return {
    ...running,
    /** The node starts even if the engine is unreachable, but not if it has no rate store at all. */
    async start() {
      try {
        await open()
      } catch (error) {
        failed(error)
      }
    },
    async take(asks) {
      if (signal.aborted) throw signal.reason
      if (failure !== undefined) {
        const nowMs = clock.monotonicMs()
        if (nowMs < failure.askAgainAtMs) return failure.end
        // This call probes the store. Others keep failing fast meanwhile.
        failure.askAgainAtMs = nowMs + pauseMs
      }
      try {
        const using = store ?? (await open())
        const answer = await answering.execute(() => using.take(asks))
        health.recovered()
        failure = undefined
        return answer
      } catch (error) {
        return failed(error)
      }
    },
  }
}
