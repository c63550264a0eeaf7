/**
 * Interprets the results of invariants and final checks. A check passes by returning `true` or nothing.
 */

import { errorText } from '../../core/errors/describe-error.ts'
import type { Runtime } from '../../core/runtime/runtime.ts'
import { waitForPendingWork } from './machines/pending-work.ts'
import type { FinalCheck, RunState } from './run-state.ts'
import { shortText } from './timeline/history-text.ts'

export function checkInvariants({ invariants, fail }: RunState): void {
  for (const [name, holds] of invariants) {
    try {
      const reason = invariantFailure(holds())
      if (reason !== undefined) fail(name, reason)
    } catch (error) {
      fail(name, errorText(error), error)
    }
  }
}

/** @returns why the invariant does not hold, if it does not. */
function invariantFailure(result: unknown): string | undefined {
  if (result === true || result === undefined) return undefined
  if (typeof (result as PromiseLike<unknown> | null)?.then !== 'function')
    return describeFailure(result)
  Promise.resolve(result).catch(() => {})
  return 'the invariant is async; expected one that returns at once. Use afterHealing for a check that waits'
}

/** Returns the main function of the process that runs a final check. */
export function finalCheck(
  { fail }: RunState,
  { name, verify }: FinalCheck,
): (runtime: Runtime) => Promise<void> {
  return async (runtime) => {
    const result: unknown = await verify(runtime)
    // A check may return an array, from `Promise.all` over several checks.
    const results: readonly unknown[] = Array.isArray(result) ? result : [result]
    const awaited = await Promise.all(results)
    const isFailure = (value: unknown) =>
      value === false || value instanceof Error || (typeof value === 'string' && value === result)
    const failure = awaited.find(isFailure)
    if (failure !== undefined) return fail(name, describeFailure(failure))
    await waitForPendingWork(runtime)
  }
}

function describeFailure(result: unknown): string {
  if (result instanceof Error) return errorText(result)
  if (typeof result === 'string' && result !== '') return result
  return `the check returned ${shortText(result)}`
}
