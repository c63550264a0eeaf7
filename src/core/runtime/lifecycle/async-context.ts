/**
 * Confines the changes that user code makes to the async context.
 */
import { AsyncResource } from 'node:async_hooks'

/** Calls `work` so that a context which it enters with `enterWith` does not outlive the call. */
export function runIsolated<Result>(work: () => Result): Result {
  return new AsyncResource('holdfast').runInAsyncScope(work)
}
