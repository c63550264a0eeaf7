/**
 * How scenarios handle the failures that injected faults cause. Any other error fails the run.
 */

import { type Runtime, sleep } from '../../src/api/runtime.ts'
import { HoldfastError } from '../../src/core/errors/errors.ts'

const isTransient = (error: unknown): boolean =>
  error instanceof HoldfastError && error.outcome !== 'invalid'

/** @returns `undefined` after a transient failure. */
export async function attempt<Value>(work: Promise<Value>): Promise<Value | undefined> {
  try {
    return await work
  } catch (error) {
    if (isTransient(error)) return undefined
    throw error
  }
}

/** Retries idempotent work after every transient failure, such as a file that a paused process has locked. */
export async function untilSuccess<Value>(
  runtime: Runtime,
  work: () => Promise<Value>,
  pauseMs = 100,
): Promise<Value> {
  for (;;) {
    try {
      return await work()
    } catch (error) {
      if (!isTransient(error)) throw error
      await sleep(runtime.timers, pauseMs)
    }
  }
}
