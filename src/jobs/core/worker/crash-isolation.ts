/**
 * A crash takes all jobs of a process with it, and nothing tells which one was the cause. So jobs that have crashed are retried
 * one at a time in each process, across all names: the cause then crashes without them.
 */
import { processWide } from '../../../runtime/modules/process-wide.ts'
import type { Runtime } from '../../../runtime/runtime.ts'

/** Either what ends the turn, or when to ask again. */
export type IsolationTurn = { end(): void } | { readonly retryInMs: number }

interface Isolation {
  readonly running: Set<{ readonly sinceMs: number; readonly forMs: number }>
  /** When the job that was turned away last comes back. The next comes later, so that they do not all ask at once. */
  returnAtMs: number
}

const spacingMs = { min: 25, max: 1_000 } as const
const retryMaxMs = 5_000

const byRuntime = processWide('jobs.crash-isolation', () => new WeakMap<object, Isolation>())

/** @param forMs two jobs run together only once the first has run for the longer of their two times. */
export function isolationTurn(runtime: Runtime, forMs: number): IsolationTurn {
  const isolation: Isolation = byRuntime.get(runtime) ?? { running: new Set(), returnAtMs: 0 }
  byRuntime.set(runtime, isolation)
  const nowMs = runtime.clock.monotonicMs()
  const other = [...isolation.running].find(
    (one) => nowMs < one.sinceMs + Math.max(one.forMs, forMs),
  )
  if (other !== undefined) {
    const gapMs = Math.min(spacingMs.max, Math.max(spacingMs.min, nowMs - other.sinceMs))
    isolation.returnAtMs = Math.min(
      nowMs + retryMaxMs,
      Math.max(isolation.returnAtMs, nowMs) + gapMs,
    )
    return { retryInMs: isolation.returnAtMs - nowMs }
  }
  const own = { sinceMs: nowMs, forMs }
  isolation.running.add(own)
  return { end: () => void isolation.running.delete(own) }
}

/** So that a handler that never ends does not hold up the other jobs for good. */
export const isolationMaxMs = 3_600_000

/** The time for a job that has crashed so often. It grows quickly, so that a cause that takes longer to crash is found too. */
export const isolationAfter = (crashes: number): number =>
  Math.min(isolationMaxMs, 250 * 4 ** Math.min(crashes, 10))
