/**
 * Which due time comes next, as a pure function: what has passed is made up for by the rule for missed ones.
 */
import type { DueTimes } from './due-times.ts'

/** A run that begins so late is not on time any more. */
const lateMaxMs = 60_000

export interface NextDue {
  /** It has come, and should run. */
  readonly dueMs?: number
  /** Otherwise: when the next one comes. `undefined`: never. */
  readonly atMs?: number | undefined
}

/** @param throughMs all up to here have been begun, or passed over. */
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
