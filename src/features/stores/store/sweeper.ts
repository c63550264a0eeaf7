/**
 * Deletes the expired entries of a store. The first write of a process, and every 500th after it, waits for a sweep of up to
 * 1,000 entries. Writers therefore cannot outrun the deletion, even if they exit at once. A timer deletes the rest.
 */
import type { HoldfastNode } from '../../../core/ports/node.ts'
import type { Timer } from '../../../core/runtime/clock.ts'
import { withoutContext } from '../../../core/runtime/lifecycle/continuation.ts'
import { trackOutage } from '../../../core/runtime/lifecycle/outage.ts'

export interface Sweeper {
  /** Call it for each write that may create an entry, and wait for the result. It never rejects. */
  onCreate(): Promise<void> | undefined
  /** Call it for each request. Other processes may have left entries that the timer does not know of. */
  onUse(): void
  /** Waits for the sweep in flight. */
  stop(): Promise<void>
}

export interface SweeperOptions {
  readonly subject: string
  readonly signal: AbortSignal
  readonly idlePollMs: number | undefined
  sweep(limit: number): Promise<number | undefined>
}

const pageMax = 1_000
const writesPerPage = pageMax / 2
const intervalMs = 5_000

export function createSweeper(node: HoldfastNode, options: SweeperOptions): Sweeper {
  const { timers } = node.runtime
  const { subject, signal, idlePollMs = 0, sweep } = options
  const outage = trackOutage(node, { task: `the sweep of expired entries of ${subject}`, signal })
  let writes = 0
  let limit = pageMax
  let lastPage = Promise.resolve()
  let timer: Timer | undefined
  let isDueSoon = false
  let wasUsed = false

  function schedule(delayMs: number): void {
    timer?.cancel()
    isDueSoon = delayMs <= intervalMs
    if (signal.aborted || delayMs === Number.POSITIVE_INFINITY) return
    timer = timers.schedule(delayMs, () => void enqueuePage(true), { background: true })
  }

  async function sweepPage(isTimer: boolean): Promise<void> {
    if (isTimer && signal.aborted) return
    // During an outage only the timer retries, so that writes do not wait for it.
    if (!isTimer && outage.isFailing) return
    timer?.cancel()
    wasUsed = !isTimer
    try {
      const nextInMs = (await outage.track(sweep(limit))) ?? Number.POSITIVE_INFINITY
      limit = Math.min(pageMax, 2 * limit)
      if (nextInMs === 0) schedule(0)
      else if (wasUsed) schedule(intervalMs)
      else schedule(Math.max(nextInMs, intervalMs, idlePollMs))
    } catch {
      // `outage` has reported it. A page of large values may have been too much for one statement.
      limit = Math.ceil(limit / 8)
      schedule(intervalMs)
    }
  }

  function enqueuePage(isTimer: boolean): Promise<void> {
    lastPage = lastPage.then(() => withoutContext(timers, () => sweepPage(isTimer)))
    return lastPage
  }

  schedule(0)
  return {
    onCreate() {
      writes += 1
      return writes % writesPerPage === 1 && !outage.isFailing ? enqueuePage(false) : undefined
    },
    onUse() {
      wasUsed = true
      if (!isDueSoon) schedule(intervalMs)
    },
    stop() {
      timer?.cancel()
      return lastPage
    },
  }
}
