/**
 * A crash interrupts all jobs of a process, and nothing shows which job caused it. Each process therefore retries suspected
 * jobs one at a time, across all names, so that the culprit crashes without the other suspects.
 */
import { processWide } from '../../../../core/runtime/modules/process-wide.ts'
import type { Runtime } from '../../../../core/runtime/runtime.ts'

/** Lets one suspected job run. The caller ends it when the job's work has returned. */
export interface Isolation {
  end(): void
}

interface Suspects {
  readonly running: Set<{ readonly sinceMs: number; readonly forMs: number }>
  /** When the most recently deferred job will retry. The next is scheduled after it, to spread the retries. */
  lastRetryAtMs: number
}

const spacingMs = { min: 25, max: 1_000 } as const
const retryMaxMs = 5_000

const byRuntime = processWide('jobs.crash-isolation', () => new WeakMap<object, Suspects>())

/**
 * @param forMs two jobs run together only once the first has run for the longer of their two times.
 * @returns the delay before the job should try again, if another suspect is running.
 */
export function tryIsolate(
  runtime: Runtime,
  forMs: number,
): Isolation | { readonly retryInMs: number } {
  const suspects: Suspects = byRuntime.get(runtime) ?? { running: new Set(), lastRetryAtMs: 0 }
  byRuntime.set(runtime, suspects)
  const nowMs = runtime.clock.monotonicMs()
  const blocker = [...suspects.running].find(
    (job) => nowMs < job.sinceMs + Math.max(job.forMs, forMs),
  )
  if (blocker !== undefined) {
    const gapMs = Math.min(spacingMs.max, Math.max(spacingMs.min, nowMs - blocker.sinceMs))
    suspects.lastRetryAtMs = Math.min(
      nowMs + retryMaxMs,
      Math.max(suspects.lastRetryAtMs, nowMs) + gapMs,
    )
    return { retryInMs: suspects.lastRetryAtMs - nowMs }
  }
  const entry = { sinceMs: nowMs, forMs }
  suspects.running.add(entry)
  return { end: () => void suspects.running.delete(entry) }
}

/** Isolation is bounded, so that a handler that never returns cannot block the other suspects forever. */
export const isolationMaxMs = 3_600_000

/** The isolation time grows quickly with the number of crashes, to catch a job that takes long to crash. */
export const isolationMsAfter = (crashes: number): number =>
  Math.min(isolationMaxMs, 250 * 4 ** Math.min(crashes, 10))
