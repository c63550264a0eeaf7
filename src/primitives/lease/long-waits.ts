/**
 * Finds calls that have waited long without a time limit, which is how a deadlock looks. One timer serves all names of a
 * holder, so a wait costs nothing.
 */
import type { Timer, Timers } from '../../runtime/clock.ts'
import type { LeaseLine } from './lease-line.ts'
import type { LeaseWaiter } from './lease-waiter.ts'

export interface LongWaits {
  /** A caller has begun to wait. */
  watch(): void
  close(): void
}

const everyMs = 15_000

/** @param report is called once for a waiter that heads its queue at two consecutive checks. */
export function longWaits(
  timers: Timers,
  lines: ReadonlyMap<string, LeaseLine>,
  report: (name: string, waiting: number) => void,
): LongWaits {
  const looks = new WeakMap<LeaseWaiter, number>()
  let timer: Timer | undefined

  function watch(): void {
    timer ??= timers.schedule(everyMs, look, { background: true })
  }

  function look(): void {
    timer = undefined
    for (const { name, waiting } of lines.values()) {
      const [first] = waiting
      if (first === undefined) continue
      const count = (looks.get(first) ?? 0) + 1
      looks.set(first, count)
      if (count === 2 && first.timer === undefined) report(name, waiting.length)
      watch()
    }
  }

  return { watch, close: () => timer?.cancel() }
}
