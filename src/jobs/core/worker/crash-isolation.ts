/**
 * A crash takes all jobs of a process with it, and nothing tells which one was the cause. So jobs that have crashed are retried
 * one at a time in each process, across all names: the cause then crashes without them.
 */
import { processWide } from '../../../runtime/modules/process-wide.ts'
import type { Runtime } from '../../../runtime/runtime.ts'

/** Either what ends the turn, or when to ask again. */
export type IsolationTurn = { end(): void } | { readonly retryInMs: number }

interface Isolation {
  current: { readonly sinceMs: number; readonly untilMs: number } | undefined
  /** When the job that was turned away last comes back. The next comes later, so that they do not all ask at once. */
  returnAtMs: number
}

const spacingMs = { min: 25, max: 1_000 } as const
const retryMaxMs = 5_000

const byRuntime = processWide('jobs.crash-isolation', () => new WeakMap<object, Isolation>())

/** @param forMs a longer job no longer keeps the others waiting after this time. */
export function isolationTurn(runtime: Runtime, forMs: number): IsolationTurn {
  const isolation = byRuntime.get(runtime) ?? { current: undefined, returnAtMs: 0 }
  byRuntime.set(runtime, isolation)
  const nowMs = runtime.clock.monotonicMs()
  const { current } = isolation
  if (current !== undefined && nowMs < current.untilMs) {
    const gapMs = Math.min(spacingMs.max, Math.max(spacingMs.min, nowMs - current.sinceMs))
    isolation.returnAtMs = Math.min(
      nowMs + retryMaxMs,
      Math.max(isolation.returnAtMs, nowMs) + gapMs,
    )
    return { retryInMs: isolation.returnAtMs - nowMs }
  }
  const own = { sinceMs: nowMs, untilMs: nowMs + forMs }
  isolation.current = own
  return {
    end() {
      if (isolation.current === own) isolation.current = undefined
    },
  }
}

export const isolationMaxMs = 30_000

/** The time for a job that has crashed so often: it doubles, so that a cause that takes longer to crash is found too. */
export const isolationAfter = (crashes: number): number =>
  Math.min(isolationMaxMs, 1_000 * 2 ** Math.min(crashes, 10))
