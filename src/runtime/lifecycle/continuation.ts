/**
 * Keeps the async context (`AsyncLocalStorage`, the current span) for work that another task starts later. A plain callback
 * would run in the context of that other task.
 */

/** Runs `work` in a microtask, in the context in which the continuation was made. Call it once. `work` must not throw. */
export type Continuation = (work: () => void) => void

export function continuation(): Continuation {
  let resume: Continuation = () => {}
  const resumed = new Promise<() => void>((resolve) => {
    resume = resolve
  })
  void resumed.then((work) => work())
  return resume
}
