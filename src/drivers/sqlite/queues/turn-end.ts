/**
 * Orders the work at the end of an event loop tick: publishes are sent first, and then the exchanges of consumers. The file
 * runs them as one transaction, in which consumers claim what was just published.
 */
import type { Timers } from '../../../runtime/clock.ts'

export interface TurnEnd {
  /** Calls back at the end of the tick, before the callbacks of `exchange`. */
  readonly publish: Timers['defer']
  readonly exchange: Timers['defer']
}

export function turnEnd(defer: Timers['defer']): TurnEnd {
  let publishing: (() => void)[] = []
  let exchanging: (() => void)[] = []
  let isDeferred = false

  function end(): void {
    const callbacks = [...publishing, ...exchanging]
    isDeferred = false
    publishing = []
    exchanging = []
    for (const callback of callbacks) callback()
  }

  function later(): void {
    if (isDeferred) return
    isDeferred = true
    // A consumer itself defers its exchange to the end of the tick, so the flush is deferred twice.
    defer(() => defer(end))
  }

  return {
    publish(callback) {
      publishing.push(callback)
      later()
    },
    exchange(callback) {
      exchanging.push(callback)
      later()
    },
  }
}
