/**
 * The rate store of a node behind a circuit breaker of its own: a limiter stands before every request, so a store that does
 * not answer must not hold them all up.
 */

import { isHoldfastError, outcomeOf } from '../../errors.ts'
import type { HoldfastNode, Part } from '../../ports/node.ts'
import type { RateAnswer, RateAsk, RateStore } from '../../ports/rate-store.ts'
import { createLifecycle } from '../../runtime/lifecycle/lifecycle.ts'
import { trackOutage } from '../../runtime/lifecycle/outage.ts'
import { timeoutExecutor } from '../timeout.ts'
import { pauseMs } from './outage.ts'

export interface WatchedRates extends Part {
  /** @throws only what is `invalid`, and after the end of the node. */
  take(asks: readonly RateAsk[]): Promise<RateAnswer | 'away' | 'overloaded'>
}

/** No answer for so long is an outage. Opening may take longer: tables are made, and code is loaded. */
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
    /** A node whose engine is out of reach starts nevertheless; one that has no rates at all does not. */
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
        // This one asks; the others do not wait for what it hears.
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
