/**
 * Tracks the work that a graceful shutdown must wait for, such as the callback under a lock. The node keeps its other features
 * open while such work runs, because user code calls them.
 */
import type { HoldfastNode } from '../../../ports/node.ts'
import { subscribers } from '../../notifier.ts'
import { settledWithin } from '../../sleep.ts'

export interface RunningCalls {
  readonly count: number
  /**
   * Counts `work` until it settles. Include what must follow the user's code, such as a release or a commit, but no open-ended
   * wait before it.
   * @throws {ClosedError} the node takes no new calls, and `work` was not called.
   */
  run<Result>(work: () => Result | PromiseLike<Result>): Promise<Result>
  /**
   * Counts work that has no callback, such as an acquired lock.
   * @returns an idempotent function that ends it.
   * @throws {ClosedError} the node takes no new calls.
   */
  begin(): () => void
  /** Resolves when nothing is running. */
  idle(): Promise<void>
  /** The `drain` of a lifecycle: waits until nothing is running, and warns if `drainMs` is over first. */
  drain(drainMs: number): Promise<void>
}

/** @param subject for messages: `the lock "invoice"`. */
export function trackCalls(
  {
    runtime,
    observer,
  }: Pick<HoldfastNode, 'observer'> & {
    readonly runtime: Pick<HoldfastNode['runtime'], 'timers' | 'callGate'>
  },
  subject: string,
): RunningCalls {
  const { callGate, timers } = runtime
  const idleWaiters = subscribers()
  let count = 0

  function end(leave: (() => void) | undefined): void {
    leave?.()
    count -= 1
    if (count > 0 || idleWaiters.size === 0) return
    idleWaiters.notify()
    idleWaiters.clear()
  }

  async function idle(): Promise<void> {
    if (count > 0) await new Promise<void>((resolve) => idleWaiters.add(resolve))
  }

  return {
    get count() {
      return count
    },
    async run(work) {
      const leave = callGate?.enter(subject)
      count += 1
      try {
        return await (callGate === undefined ? work() : callGate.within(work))
      } finally {
        end(leave)
      }
    },
    begin() {
      const leave = callGate?.enter(subject)
      let hasEnded = false
      count += 1
      return () => {
        if (!hasEnded) end(leave)
        hasEnded = true
      }
    },
    idle,
    async drain(drainMs) {
      if (count === 0 || drainMs === 0) return
      await settledWithin(timers, drainMs, idle())
      if (count > 0) observer.event('drainExpired', { subject, running: count })
    },
  }
}
