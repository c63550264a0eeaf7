/**
 * The stored cron expression and time zone of a schedule, and when a change to them takes effect.
 */
import {
  hasSameBounds,
  type ScheduleBounds,
  withinBounds,
} from '../../../core/primitives/cron/bounds.ts'
import { type DueTimes, dueTimes } from '../../../core/primitives/cron/due-times.ts'

export interface CronSpec extends ScheduleBounds {
  readonly cron: string
  readonly timeZone: string
}

export function isSameCron(one: CronSpec | undefined, other: CronSpec): boolean {
  return one?.cron === other.cron && one.timeZone === other.timeZone
}

export const isSameSpec = (one: CronSpec | undefined, other: CronSpec): boolean =>
  isSameCron(one, other) && hasSameBounds(one ?? {}, other)

/**
 * Returns the instant after which this process's due times apply, if the record has a different cron expression or none.
 * @param seenMs when this process first read the record.
 */
export function effectiveAfterMs(
  times: DueTimes,
  stored: { readonly throughMs: number; readonly line?: CronSpec | undefined },
  seenMs: number,
): number {
  const { throughMs, line } = stored
  if (throughMs >= seenMs) return throughMs
  // Release 0.2 stored no expression. If its last run matches ours, assume that the expression is unchanged.
  if (line === undefined) return isDue(times, throughMs) ? throughMs : seenMs
  const missedMs = times.last(throughMs, seenMs)
  return missedMs !== undefined && wasDue(line, missedMs) ? missedMs - 1 : seenMs
}

function isDue(times: DueTimes, atMs: number): boolean {
  return times.next(atMs - 1) === atMs
}

function wasDue(spec: CronSpec, atMs: number): boolean {
  try {
    return isDue(withinBounds(dueTimes(spec.cron, spec.timeZone, atMs - 1), spec), atMs)
  } catch {
    return false // The expression has no due time left, or its zone is unknown here.
  }
}
