/**
 * A policy of another library as a rule of ours: whatever has the `execute` of cockatiel.
 */
import { AttemptScope } from './attempt-scope.ts'
import type { Executor } from './executor.ts'

/**
 * It keeps its own clock and its own rules: its retry does not ask whether an outcome is unknown, and the errors that it makes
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
      try {
        const answer = foreign.execute(
          ({ signal }) => work({ signal, remainingMs, attempt: attempt++ }),
          outer.signal,
        )
        return await (answer as ReturnType<typeof work>)
      } finally {
        outer.finish()
      }
    },
  }
}
