/**
 * Calls in flight: each has a signal of its own, so that all can be aborted together without a listener for each on one
 * long-lived signal.
 */

import { LimitExceededError } from '../../errors/errors.ts'
import type { HoldfastNode, Running } from '../../ports/node.ts'
import { trackCalls } from '../../runtime/lifecycle/calls/running-calls.ts'
import { createLifecycle } from '../../runtime/lifecycle/lifecycle.ts'

export interface InFlight {
  /** @throws {LimitExceededError} `callsMax` are in flight. */
  run<Result>(
    caller: AbortSignal | undefined,
    work: (signal: AbortSignal) => Promise<Result>,
  ): Promise<Result>
  abort(): void
}

export function trackInFlight(subject: string, callsMax = 100_000): InFlight {
  const calls = new Set<AbortController>()
  return {
    async run(caller, work) {
      if (calls.size >= callsMax) {
        throw new LimitExceededError(`${subject} allows ${callsMax} calls at a time`)
      }
      const controller = new AbortController()
      const abort = (): void => controller.abort(caller?.reason)
      if (caller?.aborted) abort()
      caller?.addEventListener('abort', abort)
      calls.add(controller)
      try {
        return await work(controller.signal)
      } finally {
        calls.delete(controller)
        caller?.removeEventListener('abort', abort)
      }
    },
    abort() {
      for (const controller of calls) controller.abort()
    },
  }
}

/** The calls of a part. Its stop drains them, aborts the rest, and then closes what they used. */
export function createDrainingCalls(
  node: HoldfastNode,
  subject: string,
  close: () => unknown,
): Pick<InFlight, 'run'> & { readonly running: Running } {
  const calls = trackCalls(node, subject)
  const inFlight = trackInFlight(subject)
  const { running, stopping, signal } = createLifecycle(subject, { drain: calls.drain, close })
  signal.addEventListener('abort', inFlight.abort)
  return {
    running,
    run: (caller, work) =>
      stopping.aborted
        ? Promise.reject(stopping.reason)
        : calls.run(() => inFlight.run(caller, work)),
  }
}
