/**
 * Finds calls that have waited long without a time limit, which is how a deadlock looks. One timer serves all names of a
 * holder, so a wait costs nothing.
 */
import type { Timer, Timers } from '../../runtime/clock.ts'
import type { LeaseWaiter } from './lease-waiter.ts'
import type { LeaseWaitQueue } from './wait-queue.ts'

export interface LongWaitMonitor {
  /** A caller has begun to wait. */
  watch(): void
  close(): void
}

const everyMs = 15_000

/** @param report is called once for a waiter that heads its queue at two consecutive checks. */
export function monitorLongWaits(
  timers: Timers,
  queues: ReadonlyMap<string, LeaseWaitQueue>,
  report: (name: string, waiting: number) => void,
): LongWaitMonitor {
  const checkCounts = new WeakMap<LeaseWaiter, number>()
  let timer: Timer | undefined

  function watch(): void {
    timer ??= timers.schedule(everyMs, check, { background: true })
  }

  function check(): void {
    timer = undefined
    for (const { name, waiting } of queues.values()) {
      const { first } = waiting
      if (first === undefined) continue
      const count = (checkCounts.get(first) ?? 0) + 1
      checkCounts.set(first, count)
      if (count === 2 && first.timer === undefined) report(name, waiting.size)
      watch()
    }
  }

  return { watch, close: () => timer?.cancel() }
}
