/**
 * Adapts a policy of another library, which must have cockatiel's `execute`, to an executor.
 */

import { outcomeOf } from '../errors/errors.ts'
import { afterPossibleEffect } from '../errors/inner-outcome.ts'
import { AttemptScope } from './attempt-scope.ts'
import type { Executor } from './executor.ts'
import { discard, isResponse } from './responses.ts'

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
      const { remainingMs, repeats } = outer
      let { attempt } = outer
      /** Attempts that run, have succeeded, or have failed with an unknown outcome. */
      let mayHaveApplied = 0
      const results: Promise<unknown>[] = []
      async function runAttempt(signal: AbortSignal): Promise<unknown> {
        mayHaveApplied += 1
        const context = { signal, remainingMs, repeats, attempt: attempt++ }
        try {
          return await work(context)
        } catch (error) {
          if (outcomeOf(error) !== 'unknown') mayHaveApplied -= 1
          throw error
        }
      }
      function nextResult({ signal }: { readonly signal: AbortSignal }): Promise<unknown> {
        const last = results.at(-1)
        if (last !== undefined && repeats === 'never' && mayHaveApplied > 0) return last
        const result = runAttempt(signal)
        results.push(result)
        return result
      }
      let returned: unknown
      try {
        returned = await foreign.execute(nextResult, outer.signal)
        return returned as Awaited<ReturnType<typeof work>>
      } catch (error) {
        throw mayHaveApplied > 0 ? afterPossibleEffect(error) : error
      } finally {
        outer.finish()
        // Any other result may contain a response.
        if (returned === undefined || isResponse(returned)) {
          const discardOther = (value: unknown): unknown => value === returned || discard(value)
          for (const result of results) result.then(discardOther, () => {})
        }
      }
    },
  }
}
