/**
 * Asynchronous context: a value that follows the work through promises, timers and callbacks. It involves neither time nor
 * chance, so the simulator uses the same one.
 */
import { AsyncLocalStorage } from 'node:async_hooks'

export interface AsyncContext<Value> {
  getStore(): Value | undefined
  run<Result>(value: Value, work: (given: Value) => Result, given: Value): Result
  /** Before Node 24, every promise of the process pays for a context from its first `run` until this call. */
  disable(): void
}

export const asyncContext = <Value>(): AsyncContext<Value> => new AsyncLocalStorage<Value>()
