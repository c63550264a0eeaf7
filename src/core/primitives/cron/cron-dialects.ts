/**
 * Cron dialects and time zone abbreviations, in which the same text means different times.
 */
import { InvalidArgumentError } from '../../errors/errors.ts'
import { requireText } from '../../options/arguments.ts'

export interface CronPattern {
  /** In Croner's dialect: seconds first if there are six fields, and then the year. */
  readonly pattern: string
  /** Sunday is 1, as in AWS and Quartz. */
  readonly alternativeWeekdays: boolean
}

/** AWS has six fields from the minute to the year. It always has a "?", in a place where other dialects have none. */
export function toCronPattern(cron: string): CronPattern {
  const pattern = cron.trim().replace(/^cron\((.*)\)$/, '$1')
  const fields = pattern.trim().split(/\s+/)
  const isAws =
    fields.length === 6 && (fields[2] === '?' || fields[4] === '?' || /\d{4}/.test(fields[5] ?? ''))
  return {
    pattern: isAws ? `0 ${pattern}` : pattern,
    alternativeWeekdays: isAws && /\?/.test(cron),
  }
}

/** @returns advice if the expression uses another scheduler's syntax. */
export function explainUnsupportedSyntax(cron: string): string | undefined {
  if (/^\s*(CRON_)?TZ=/.test(cron))
    return 'expected the line without its time zone, which belongs in the option timeZone'
  if (/^\s*(rate\(|@every\b)/.test(cron))
    return 'an interval is no cron line; expected a line like "*/5 * * * *", or everyMs of schedules()'
  return undefined
}

/** ICU gives these to another zone than the one that is commonly meant. */
const misleadingZones: Readonly<Record<string, string>> = {
  ACT: 'Australia/Sydney or America/Rio_Branco',
  ART: 'America/Argentina/Buenos_Aires',
  AST: 'America/Halifax or Asia/Riyadh',
  BST: 'Europe/London or Asia/Dhaka',
  ECT: 'America/Guayaquil or Europe/Paris',
  NST: 'America/St_Johns',
  SST: 'Asia/Singapore or Pacific/Pago_Pago',
}

const ambiguousZones: Readonly<Record<string, string>> = {
  CST: 'America/Chicago; for China, write Asia/Shanghai',
  IST: 'Asia/Kolkata; for Ireland or Israel, write Europe/Dublin or Asia/Jerusalem',
  EST: 'UTC-5 all year; for daylight saving time, write America/New_York',
  MST: 'UTC-7 all year; for daylight saving time, write America/Denver',
}

/** @returns why the zone is refused. */
export function explainMisleadingZone(timeZone: string): string | undefined {
  const name = timeZone.toUpperCase()
  if (!Object.hasOwn(misleadingZones, name)) return undefined
  return `this abbreviation stands for several zones; expected an IANA name, such as ${misleadingZones[name]}`
}

/** @returns how Holdfast interprets the schedule, if it is ambiguous. */
export function describeAmbiguity(cron: string, timeZone: string): string | undefined {
  const name = timeZone.toUpperCase()
  if (Object.hasOwn(ambiguousZones, name)) {
    return `the time zone "${timeZone}" is ambiguous, and is read as ${ambiguousZones[name]}`
  }
  const { pattern, alternativeWeekdays } = toCronPattern(cron)
  const fields = pattern.split(/\s+/)
  const [, , , day = '*', , weekday = '*'] = fields
  if (!/^[*?]$/.test(day) && !/^([*?]$|\+)/.test(weekday)) {
    return `"${cron}" is ambiguous, and is read as due when the day or the weekday matches. Spring requires both; write +${weekday} for that, or five fields for either`
  }
  const weekdays = (fields[5] ?? '').replaceAll(/[#/]\d+/g, '')
  const mayBeQuartz = !alternativeWeekdays && fields[3] === '?' && /^[^0]*\d[^0]*$/.test(weekdays)
  if (!mayBeQuartz || weekdays.includes('0')) return undefined
  return `the weekdays of "${cron}" are ambiguous, and are read with 1 as Monday. In Quartz, 1 is Sunday; write names, such as MON-FRI`
}

/** There is no default, because machines with different local zones would disagree about the due times. */
export function requireTimeZone(subject: string, timeZone: string): void {
  if (timeZone === undefined) {
    throw new InvalidArgumentError(
      `${subject} is missing; expected the IANA time zone in which to read cron, such as 'UTC' or 'Europe/Berlin'`,
      { details: { subject, value: 'undefined' } },
    )
  }
  requireText(subject, timeZone, 100)
}
