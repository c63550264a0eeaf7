/**
 * One schedule as its record keeps it, and its due times. The record is due when the schedule is.
 */

import { CorruptDataError, FormatTooNewError } from '../../../core/errors/errors.ts'
import type { JobKind } from '../../../core/ports/jobs/job-store.ts'
import { type ScheduleBounds, withinBounds } from '../../../core/primitives/cron/bounds.ts'
import type { Position } from '../../../core/primitives/cron/clock-gaps.ts'
import { type DueTimes, dueTimes } from '../../../core/primitives/cron/due-times.ts'
import { durationMaxMs } from '../core/options.ts'
import type { ScheduledJobOptions } from './types.ts'

export type Timing = Recurrence & ScheduleBounds

type Recurrence =
  | { readonly cron: string; readonly timeZone: string }
  /** Due at `fromMs` plus each multiple of `everyMs`. */
  | { readonly everyMs: number; readonly fromMs: number }

export interface StoredSchedule extends Position, ScheduledJobOptions {
  /** 2 if it has other job options than `group` and `priority`, and 3 if it has bounds. */
  readonly format: 1 | 2 | 3
  readonly timing: Timing
  /** In the lossless encoding. */
  readonly input: string
  /** The version of the job's input. */
  readonly version?: number | undefined
  /** The id of the job that was begun last. */
  readonly lastId?: string | undefined
  /** The id of the job before the last. The console shows its outcome until the last one ends. */
  readonly previousId?: string | undefined
  /** Set from choosing `lastId` until that job is known to be stored. */
  readonly isPending?: boolean | undefined
  /** That job makes up for a missed time, so `overlap: 'replace'` gives it a whole interval. */
  readonly isBackfill?: true | undefined
  /** Since when that job has been asked to stop, for `overlap: 'replace'`. */
  readonly stopping?: { readonly id: string; readonly sinceMs: number } | undefined
  /** Nothing is due until the schedule is resumed. */
  readonly isPaused?: boolean | undefined
  /** One run was requested, also of a paused schedule. */
  readonly requestedAtMs?: number | undefined
  /** How often in a row it was due by the store's clock, but not by its runner's. Each doubles the time to the next check. */
  readonly earlyWakeups?: number
}

/** Has a record for each set, by its name, so that a process without the definition can find it. */
export const setsSpace = 'schedule-sets'

export interface StoredSet {
  readonly to: { readonly kind: JobKind; readonly name: string }
  readonly missed: string
  readonly overlap: string
}

export const parseSet = (text: string): StoredSet => JSON.parse(text)

/** @throws {FormatTooNewError | CorruptDataError} */
export function parseSchedule(subject: string, text: string): StoredSchedule {
  const corrupt = `a schedule of ${subject} cannot be read; delete it and set it again`
  let stored: StoredSchedule | null
  try {
    stored = JSON.parse(text)
  } catch (cause) {
    throw new CorruptDataError(corrupt, { cause })
  }
  const isKnown = stored?.format === 1 || stored?.format === 2 || stored?.format === 3
  if (isKnown && stored?.timing && Number.isFinite(stored.throughMs)) return stored
  if (!(Number(stored?.format) > 3)) throw new CorruptDataError(corrupt)
  throw new FormatTooNewError(
    `a schedule of ${subject} was written by a newer version of Holdfast; upgrade this process`,
  )
}

/** Omits the options that are `undefined`. */
export function pickJobOptions(options: ScheduledJobOptions): ScheduledJobOptions {
  const { group, priority, tags, attemptsMax, backoff, timeoutMs } = options
  const all = Object.entries({ group, priority, tags, attemptsMax, backoff, timeoutMs })
  return Object.fromEntries(all.filter(([, value]) => value !== undefined))
}

/** The id of a scheduled job ends with its due time. */
export const parseDueMs = (id: string): number => Date.parse(id.slice(id.lastIndexOf('@') + 1))

/** Ignores the bounds, except a start that gives the interval of `b` another phase. */
export function isSameTiming(a: Timing, b: Timing): boolean {
  if ('everyMs' in a)
    return (
      'everyMs' in b &&
      a.everyMs === b.everyMs &&
      ((b.startAtMs ?? a.fromMs) - a.fromMs) % a.everyMs === 0
    )
  return 'cron' in b && a.cron === b.cron && a.timeZone === b.timeZone
}

/**
 * @param afterMs a cron expression must have a due time after this.
 * @throws {InvalidArgumentError}
 */
export type DueTimesLookup = (timing: Timing, afterMs: number) => DueTimes

const cachedMax = 1_000

/** Many schedules share a few cron expressions, which are slow to parse. */
export function createDueTimesCache(subject: string): DueTimesLookup {
  const cache = new Map<string, DueTimes>()
  return (timing, afterMs) => {
    if ('everyMs' in timing)
      return withinBounds(intervalTimes(timing.everyMs, timing.fromMs), timing)
    const key = JSON.stringify([timing.cron, timing.timeZone])
    const times =
      cache.get(key) ?? dueTimes(timing.cron, timing.timeZone, afterMs, `cron of ${subject}`)
    if (cache.size >= cachedMax) cache.clear()
    cache.set(key, times)
    return withinBounds(times, timing)
  }
}

function intervalTimes(everyMs: number, fromMs: number): DueTimes {
  const upTo = (atMs: number): number => fromMs + Math.floor((atMs - fromMs) / everyMs) * everyMs
  return {
    next: (afterMs) => upTo(afterMs) + everyMs,
    last: (afterMs, untilMs) => (upTo(untilMs) > afterMs ? upTo(untilMs) : undefined),
  }
}

export const toDueInMs = (atMs: number | undefined, nowMs: number): number | 'never' =>
  atMs === undefined ? 'never' : Math.min(durationMaxMs, Math.max(0, Math.ceil(atMs - nowMs)))
