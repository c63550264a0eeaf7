/**
 * Calls in flight: each has a signal of its own, so that all can be aborted together without a listener for each on one
 * long-lived signal.
 */

import { ClosedError, LimitExceededError } from '../../errors.ts'
import type { Running } from '../../ports/node.ts'
import type { Timers } from '../../runtime/clock.ts'
import { createLifecycle } from '../../runtime/lifecycle/lifecycle.ts'
import { settledWithin } from '../../runtime/sleep.ts'

export interface InFlight {
  /** @throws {LimitExceededError} `callsMax` are in flight. */
  run<Result>(
    caller: AbortSignal | undefined,
    work: (signal: AbortSignal) => Promise<Result>,
  ): Promise<Result>
  abort(): void
  /** Refuses new calls. Resolves when those in flight have ended. */
  close(): Promise<unknown>
}

export function trackInFlight(subject: string, callsMax = 100_000): InFlight {
  const calls = new Map<AbortController, Promise<unknown>>()
  let isClosed = false
  return {
    async run(caller, work) {
      if (isClosed) throw new ClosedError(`${subject} was stopped`)
      if (calls.size >= callsMax) {
        throw new LimitExceededError(`${subject} allows ${callsMax} calls at a time`)
      }
      const controller = new AbortController()
      const abort = (): void => controller.abort(caller?.reason)
      if (caller?.aborted) abort()
      caller?.addEventListener('abort', abort)
      try {
        const call = work(controller.signal)
        calls.set(controller, call)
        return await call
      } finally {
        calls.delete(controller)
        caller?.removeEventListener('abort', abort)
      }
    },
    abort() {
      for (const controller of calls.keys()) controller.abort()
    },
    close() {
      isClosed = true
      return Promise.allSettled(calls.values())
    },
  }
}

/** Stops by draining the calls, and then closes what they used. */
export function createDrainingLifecycle(
  subject: string,
  timers: Timers,
  calls: InFlight,
  close: () => unknown,
): Running {
  return createLifecycle(subject, {
    async drain(drainMs) {
      await settledWithin(timers, drainMs, calls.close())
      calls.abort()
    },
    close,
  }).running
}
