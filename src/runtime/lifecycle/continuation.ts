/**
 * Keeps the async context (`AsyncLocalStorage`, the current span) for work that another task starts later. A plain callback
 * would run in the context of that other task.
 */
import type { Timers } from '../clock.ts'

/** Runs `work` in a microtask, in the context in which the continuation was made. Call it once. `work` must not throw. */
export type Continuation = (work: () => void) => void

export function captureContinuation(): Continuation {
  let resume: Continuation = () => {}
  const resumed = new Promise<() => void>((resolve) => {
    resume = resolve
  })
  void resumed.then((work) => work())
  return resume
}

/** Starts long-lived work without the async context of its caller, which may be a request that happened to need it first. */
export function withoutContext<Result>(
  timers: Timers,
  work: () => Promise<Result>,
): Promise<Result> {
  const { deferIsolated } = timers
  if (deferIsolated === undefined) return work()
  return new Promise((resolve) => deferIsolated(() => resolve(Promise.resolve().then(work))))
}
