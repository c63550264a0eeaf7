/**
 * A crash interrupts all jobs of a process, and nothing shows which job caused it. Each process therefore retries suspected
 * jobs one at a time, across all names, so that the culprit crashes without the other suspects.
 */
import { processWide } from '../../../runtime/modules/process-wide.ts'
import type { Runtime } from '../../../runtime/runtime.ts'

/** Either a permit to run, which the caller must end, or the delay before the job should try again. */
export type IsolationResult = { end(): void } | { readonly retryInMs: number }

interface Isolation {
  readonly running: Set<{ readonly sinceMs: number; readonly forMs: number }>
  /** When the most recently deferred job will retry. The next is scheduled after it, to spread the retries. */
  lastRetryAtMs: number
}

const spacingMs = { min: 25, max: 1_000 } as const
const retryMaxMs = 5_000

const byRuntime = processWide('jobs.crash-isolation', () => new WeakMap<object, Isolation>())

/** @param forMs two jobs run together only once the first has run for the longer of their two times. */
export function tryIsolate(runtime: Runtime, forMs: number): IsolationResult {
  const isolation: Isolation = byRuntime.get(runtime) ?? { running: new Set(), lastRetryAtMs: 0 }
  byRuntime.set(runtime, isolation)
  const nowMs = runtime.clock.monotonicMs()
  const blocker = [...isolation.running].find(
    (job) => nowMs < job.sinceMs + Math.max(job.forMs, forMs),
  )
  if (blocker !== undefined) {
    const gapMs = Math.min(spacingMs.max, Math.max(spacingMs.min, nowMs - blocker.sinceMs))
    isolation.lastRetryAtMs = Math.min(
      nowMs + retryMaxMs,
      Math.max(isolation.lastRetryAtMs, nowMs) + gapMs,
    )
    return { retryInMs: isolation.lastRetryAtMs - nowMs }
  }
  const entry = { sinceMs: nowMs, forMs }
  isolation.running.add(entry)
  return { end: () => void isolation.running.delete(entry) }
}

/** Isolation is bounded, so that a handler that never returns cannot block the other suspects forever. */
export const isolationMaxMs = 3_600_000

/** The isolation time grows quickly with the number of crashes, to catch a job that takes long to crash. */
export const isolationMsAfter = (crashes: number): number =>
  Math.min(isolationMaxMs, 250 * 4 ** Math.min(crashes, 10))
