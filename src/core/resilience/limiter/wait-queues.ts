/**
 * FIFO waiting for a rate limit within one process. Only the first waiter of a key queries the store, so waiters do not
 * compete for the same tokens. A waiter that gives up has consumed nothing.
 */

import { CancelledError, LimitExceededError } from '../../errors/errors.ts'
import { anySignal } from '../../runtime/lifecycle/shared-signal.ts'
import { type Notifier, notifier } from '../../runtime/notifier.ts'
import type { Runtime } from '../../runtime/runtime.ts'

export interface WaitQueues {
  /** Waits until the caller is first in the queue, and then repeats `attempt` until it is allowed. */
  run(
    key: string,
    limits: { readonly waitMs: number | undefined; readonly signal: AbortSignal | undefined },
    attempt: (leftMs: number) => Promise<{
      readonly allowed: boolean
      readonly retryAfterMs: number
      readonly isBlocked: boolean
    }>,
  ): Promise<void>
  /** Makes the first waiter of the key try again now. */
  wake(key: string): void
  wakeAll(): void
}

/** The limit for one limiter, across all keys. */
const waitersMax = 10_000

/** A block can be long, and another process can end it. */
const blockPollMs = 1_000

/** @param stopped ends all waits. */
export function createWaitQueues(
  runtime: Pick<Runtime, 'clock' | 'timers'>,
  stopped: AbortSignal,
): WaitQueues {
  const { clock, timers } = runtime
  const queues = new Map<string, Set<Notifier>>()
  let waiting = 0

  function join(key: string): { readonly line: Set<Notifier>; readonly turn: Notifier } {
    if (waiting >= waitersMax) {
      throw new LimitExceededError(`${waitersMax} calls are already waiting for this limiter`)
    }
    const queue = queues.get(key) ?? new Set()
    const waiter = notifier(timers)
    queues.set(key, queue.add(waiter))
    waiting += 1
    return { line: queue, turn: waiter }
  }

  function leave(key: string, queue: Set<Notifier>, waiter: Notifier): void {
    waiting -= 1
    queue.delete(waiter)
    const [next] = queue
    if (next === undefined) queues.delete(key)
    else next.notify()
  }

  const wake = (key: string): void => queues.get(key)?.values().next().value?.notify()

  return {
    wake,
    wakeAll() {
      for (const key of queues.keys()) wake(key)
    },
    async run(key, { waitMs = Number.POSITIVE_INFINITY, signal: callerSignal }, attempt) {
      const signal = callerSignal === undefined ? stopped : anySignal([callerSignal, stopped])
      const endMs = clock.monotonicMs() + waitMs
      const { line, turn } = join(key)
      const pause = async (pauseMs: number, pollMs = pauseMs): Promise<void> => {
        const leftMs = endMs - clock.monotonicMs()
        if (pauseMs > leftMs && pauseMs < Number.POSITIVE_INFINITY)
          throw waitExceededError(key, pauseMs)
        const timeoutMs = Math.min(pauseMs, pollMs, leftMs)
        await turn.wait(timeoutMs === Number.POSITIVE_INFINITY ? { signal } : { signal, timeoutMs })
        if (stopped.aborted) throw stopped.reason
        if (signal.aborted) {
          throw new CancelledError('the wait was aborted', { cause: signal.reason })
        }
      }
      try {
        while (line.values().next().value !== turn) {
          if (clock.monotonicMs() >= endMs) throw waitExceededError(key, 0)
          await pause(Number.POSITIVE_INFINITY)
        }
        for (;;) {
          const { allowed, retryAfterMs, isBlocked } = await attempt(endMs - clock.monotonicMs())
          if (allowed) return
          await pause(Math.max(1, retryAfterMs), isBlocked ? blockPollMs : undefined)
        }
      } finally {
        leave(key, line, turn)
      }
    },
  }
}

function waitExceededError(key: string, retryAfterMs: number): LimitExceededError {
  const shown = key.length > 60 ? `${key.slice(0, 60)}…` : key
  return new LimitExceededError(
    `the rate limit of "${shown}" does not allow this call within waitMs`,
    {
      details: { retryAfterMs },
    },
  )
}
