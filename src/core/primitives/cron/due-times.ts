/**
 * The due times of a cron expression in a time zone. An expression that names times of day runs each once: a time that
 * daylight saving skips runs at the end of the gap, and a repeated one at its first occurrence. An interval expression (every
 * hour, or a wildcard or step in the minutes) runs whenever the local clock matches.
 */

import { CronDate, CronPattern } from 'croner'
import { errorMessage } from '../../errors/describe-error.ts'
import { InvalidArgumentError } from '../../errors/errors.ts'
import { loadTimeZone, type TimeZone } from '../../runtime/text/time-zone.ts'
import { explainMisleadingZone, explainUnsupportedSyntax, toCronPattern } from './cron-dialects.ts'

export interface DueTimes {
  /** Returns the first due time after `afterMs`, if there is one. */
  next(afterMs: number): number | undefined
  /** Returns the last due time after `afterMs`, up to and including `untilMs`. */
  last(afterMs: number, untilMs: number): number | undefined
}

/** The resolution of cron expressions. */
const stepMs = 1_000
const dayMs = 86_400_000

/** `sloppyRanges` admits `0/15`, the usual step in AWS, Quartz and Spring. */
const parsePattern = (expression: string, alternativeWeekdays = false): CronPattern =>
  new CronPattern(expression, undefined, { sloppyRanges: true, alternativeWeekdays })

/** The first match at or after a time in UTC; infinite if there is none. The library's `Cron` would read the real clock. */
function firstMatch(pattern: CronPattern, fromMs: number): number {
  const match = new CronDate(new Date(fromMs - stepMs), 0).increment(pattern, {}, false)
  return match?.getTime() ?? Number.POSITIVE_INFINITY
}

/** @throws {InvalidArgumentError} the line or the time zone is wrong, or there is no due time after `nowMs`. */
export function dueTimes(
  cron: string,
  timeZone: string,
  nowMs: number,
  subject = 'cron',
): DueTimes {
  const next = parseCron(cron, timeZone, nowMs, subject)
  return {
    next,
    last(afterMs, untilMs) {
      const first = next(afterMs)
      if (first === undefined || first > untilMs) return undefined
      // Binary search: `low` is a due time, and the range has none after `high`.
      let low = first
      let high = untilMs
      while (high - low >= stepMs) {
        const middle = Math.floor((low + high) / 2)
        const match = next(middle) ?? Number.POSITIVE_INFINITY
        if (match <= untilMs) low = match
        else high = middle
      }
      return low
    },
  }
}

/**
 * The library matches local times as if they were UTC. Its own zones repeat lists of hours and drop skipped ones.
 *
 * So this searches one stretch of constant offset at a time. A match counts if no transition lies before it. Otherwise the
 * search starts again at that transition, with the new offset. For a distant match it skips to two days before, because only
 * the offset near a match can move it.
 */
function nextInZone(zone: TimeZone, local: CronPattern, isInterval: boolean): DueTimes['next'] {
  const matchFrom = (localMs: number): number => firstMatch(local, localMs)

  return (afterMs) => {
    for (let fromMs = (Math.floor(afterMs / stepMs) + 1) * stepMs; ;) {
      const offsetMs = zone.offsetMs(fromMs)
      const shiftedMs = isInterval ? undefined : zone.transition(fromMs - dayMs, fromMs)
      if (shiftedMs !== undefined) {
        const beforeMs = zone.offsetMs(shiftedMs - stepMs)
        // The clocks have just gone forward, over a local time that matches.
        const isSkipped = fromMs === shiftedMs && matchFrom(fromMs + beforeMs) < fromMs + offsetMs
        if (isSkipped) return fromMs
        // If the clocks have gone back, the local times up to here have already had their turn.
        const repeatsUntilMs = shiftedMs + beforeMs - offsetMs
        fromMs = Math.max(fromMs, repeatsUntilMs)
      }
      const dueMs = matchFrom(fromMs + offsetMs) - offsetMs
      const untilMs = Math.min(dueMs, fromMs + 2 * dayMs)
      const transitionMs = zone.transition(fromMs, untilMs)
      if (transitionMs === undefined && untilMs === dueMs) return dueMs
      if (transitionMs === undefined && !Number.isFinite(dueMs)) return undefined
      fromMs = transitionMs ?? Math.max(untilMs, dueMs - 2 * dayMs)
    }
  }
}

function isIntervalExpression(cron: string): boolean {
  const fields = cron.trim().split(/\s+/)
  if (fields.length === 1) return fields[0]?.toLowerCase() === '@hourly'
  const [minutes = '', hours = ''] = fields.slice(fields.length === 5 ? 0 : 1)
  if (/[*?/]/.test(minutes) || hours === '*') return true
  return parsePattern(`0 ${hours} * * *`).hour.every(Boolean)
}

function parseCron(
  cron: string,
  timeZone: string,
  nowMs: number,
  subject: string,
): DueTimes['next'] {
  const invalidCron = (why: string, cause?: unknown): InvalidArgumentError =>
    new InvalidArgumentError(`${subject} is "${cron}" in the time zone "${timeZone}": ${why}`, {
      cause,
    })
  // The library also takes a single date, which is no schedule.
  if (cron.includes(':')) throw invalidCron('expected a line like "0 3 * * *"')
  const problem = explainUnsupportedSyntax(cron) ?? explainMisleadingZone(timeZone)
  if (problem !== undefined) throw invalidCron(problem)
  const { pattern, alternativeWeekdays } = toCronPattern(cron)
  let next: DueTimes['next']
  let first: number | undefined
  try {
    const local = parsePattern(pattern, alternativeWeekdays)
    next = nextInZone(loadTimeZone(timeZone), local, isIntervalExpression(pattern))
    first = next(nowMs)
  } catch (error) {
    const reason = errorMessage(error)
    throw invalidCron(
      `${pattern === cron.trim() ? describeInvalidField(cron) : ''}${reason.slice(0, 300)}; expected a line like "0 3 * * *"`,
      error,
    )
  }
  if (first === undefined) throw invalidCron('it matches no future time')
  return next
}

const fieldNames = ['second', 'minute', 'hour', 'day', 'month', 'day of the week', 'year']

/** Parses each field separately, because the library does not always name the invalid one. Returns '' if all are valid. */
function describeInvalidField(cron: string): string {
  const fields = cron.trim().split(/\s+/)
  if (fields.length < 5 || fields.length > fieldNames.length) return ''
  for (const [index, field] of fields.entries()) {
    try {
      parsePattern(fields.map((_, at) => (at === index ? field : '*')).join(' '))
    } catch {
      return `field ${index + 1} (${fieldNames[fields.length === 5 ? index + 1 : index]}) is "${field}": `
    }
  }
  return ''
}
