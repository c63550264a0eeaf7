/**
 * Orders the work at the end of an event loop tick: publishes are sent first, and then the exchanges of consumers. The file
 * runs them as one transaction, in which consumers claim what was just published.
 */
import type { Timers } from '../../../core/runtime/clock.ts'

export interface TickScheduler {
  /** Calls back at the end of the tick, before the callbacks of `exchange`. */
  readonly publish: Timers['defer']
  readonly exchange: Timers['defer']
}

export function createTickScheduler(defer: Timers['defer']): TickScheduler {
  let publishes: (() => void)[] = []
  let exchanges: (() => void)[] = []
  let isDeferred = false

  function flush(): void {
    const callbacks = [...publishes, ...exchanges]
    isDeferred = false
    publishes = []
    exchanges = []
    for (const callback of callbacks) callback()
  }

  function scheduleFlush(): void {
    if (isDeferred) return
    isDeferred = true
    // A consumer itself defers its exchange to the end of the tick, so the flush is deferred twice.
    defer(() => defer(flush))
  }

  return {
    publish(callback) {
      publishes.push(callback)
      scheduleFlush()
    },
    exchange(callback) {
      exchanges.push(callback)
      scheduleFlush()
    },
  }
}
