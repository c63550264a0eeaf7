/**
 * Keeps the async context (`AsyncLocalStorage`, the current span) for work that another task starts later. A plain callback
 * would run in the context of that other task.
 */
import type { Timers } from '../clock.ts'

/** Runs `work` in a microtask, in the context in which the continuation was made. Call it once. `work` must not throw. */
export type Continuation = (work: () => void) => void

export function captureContinuation(): Continuation {
  const { promise: resumed, resolve: resume } = Promise.withResolvers<() => void>()
  void resumed.then((work) => work())
  return resume
}

/**
 * Starts shared or long-lived work without the async context of its caller, which may be a request that happened to need it
 * first. Tasks, shared deadlines, the start of a part and the opening of a driver already go through it.
 */
export function withoutContext<Result>({ runIsolated }: Timers, work: () => Result): Result {
  return runIsolated === undefined ? work() : runIsolated(work)
}

export interface HeldLocks {
  /** Starts work that keeps its caller's context, but may run later or elsewhere, and so must not enter that caller's locks. */
  leave<Result>(work: () => Result): Result
}

/** Locks replace `leave`. This module cannot have their async context, because it also runs in browsers. */
export const heldLocks: HeldLocks = { leave: (work) => work() }
