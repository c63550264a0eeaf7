/**
 * A pure function that picks the next due time, and applies the policy for missed runs.
 */
import type { DueTimes } from './due-times.ts'

/** A run that would start later than this counts as missed. */
const lateMaxMs = 60_000

export interface NextDue {
  /** The due time that should run now. */
  readonly dueMs?: number
  /** If nothing is due now, the next due time. `undefined` means never. */
  readonly atMs?: number | undefined
}

/** @param throughMs all due times up to this one have been started or skipped. */
export function nextDue(
  times: DueTimes,
  missed: 'skip' | 'once' | 'all',
  throughMs: number,
  nowMs: number,
): NextDue {
  const first = times.next(throughMs)
  if (first === undefined || first > nowMs) return { atMs: first }
  if (missed === 'all') return { dueMs: first }
  const last = times.last(throughMs, nowMs) ?? first
  if (missed === 'once' || nowMs - last <= lateMaxMs) return { dueMs: last }
  return { atMs: times.next(nowMs) }
}
