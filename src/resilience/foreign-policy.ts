/**
 * Adapts a policy of another library, which must have cockatiel's `execute`, to an executor.
 */

import { afterPossibleEffect } from '../errors/inner-outcome.ts'
import { outcomeOf } from '../errors.ts'
import { AttemptScope } from './attempt-scope.ts'
import type { Executor } from './executor.ts'

/**
 * A policy of another library, such as cockatiel. It uses its own clock, its retries ignore outcomes, and its errors
 * count as `unknown`.
 */
export interface ForeignPolicy {
  execute(
    work: (context: { readonly signal: AbortSignal }) => Promise<unknown>,
    signal?: AbortSignal,
  ): Promise<unknown>
}

export function foreignExecutor(foreign: ForeignPolicy): Executor {
  return {
    async execute(work, caller = {}) {
      const outer = new AttemptScope(caller, caller.attempt ?? 1)
      const { remainingMs } = outer
      let { attempt } = outer
      /** Attempts that run, have succeeded, or have failed with an unknown outcome. */
      let mayHaveApplied = 0
      async function runAttempt({ signal }: { readonly signal: AbortSignal }): Promise<unknown> {
        mayHaveApplied += 1
        try {
          return await work({ signal, remainingMs, attempt: attempt++ })
        } catch (error) {
          if (outcomeOf(error) !== 'unknown') mayHaveApplied -= 1
          throw error
        }
      }
      try {
        return await (foreign.execute(runAttempt, outer.signal) as ReturnType<typeof work>)
      } catch (error) {
        throw mayHaveApplied > 0 ? afterPossibleEffect(error) : error
      } finally {
        outer.finish()
      }
    },
  }
}
