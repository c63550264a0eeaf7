/**
 * The time that a log line states. One without a zone counts only if the collector was given a time zone.
 */
import { parseInstant } from '../../../core/runtime/text/instant.ts'
import type { TimeZone } from '../../../core/runtime/text/time-zone.ts'

export interface LocalTime {
  readonly zone: TimeZone
  /** For times without a year, which are taken to be the latest that is not in the future. */
  readonly nowMs: number
}

const clock = String.raw`(?<hour>\d\d?):(?<rest>\d\d:\d\d(?:[.,]\d{1,9})?)`
const zone = String.raw`(?: ?(?<zone>Z\b|[+-]\d\d(?::?\d\d)?\b|(?:UTC|GMT)\b(?![+-])))?`
const named = '(?<month>[A-Z][a-z]{2})'
const forms = [
  // ISO 8601, Java, Python, Postgres, nginx and Go
  String.raw`(?<year>\d{4})[-/](?<month>\d\d)[-/](?<day>\d\d)[T ]${clock}${zone}`,
  // access logs, Tomcat, Redis, PHP and HTTP dates
  String.raw`(?<day>\d\d)[-/ ]${named}[-/ ](?<year>\d{4})[: ]${clock}${zone}`,
  // syslog, and the error log of Apache
  String.raw`${named} +(?<day>\d\d?) ${clock}(?: (?<year>20\d\d)\b)?`,
  // NestJS. Only the 12-hour clock shows that the month is first.
  String.raw`(?<month>\d\d?)/(?<day>\d\d?)/(?<year>\d{4}), ${clock}\s(?<half>[AP])M`,
  // NestJS in the locales that write dates with points
  String.raw`(?<day>\d\d?)\.(?<month>\d\d?)\.(?<year>\d{4}),? ${clock}${zone}`,
  // klog
  String.raw`^[IWEF](?<month>\d\d)(?<day>\d\d) ${clock}`,
].map((form) => new RegExp(form))

const months = 'Jan Feb Mar Apr May Jun Jul Aug Sep Oct Nov Dec'.split(' ')
const dayMs = 86_400_000
const pad2 = (value: number | string): string => String(value).padStart(2, '0')

/** A time further into a line is a part of its message. */
function findTimestamp(text: string): RegExpExecArray | undefined {
  const head = text.slice(0, 120)
  for (const form of forms) {
    const match = form.exec(head)
    if (match === null) continue
    const before = head.slice(0, match.index)
    if (match.index <= 25 || /^[^\n"]*\[$/.test(before)) return match
  }
  return undefined
}

/** Whether words of a message stand before the time, as in `resuming from 2024-03-04T10:00:00Z`. */
export function isTimeInMessage(text: string): boolean {
  const before = text.slice(0, findTimestamp(text)?.index ?? 0)
  const labels = /\b(?:time|ts|t|timestamp|level=\w+|[A-Z]{4,8})\b|^[IWEF]$|\d:[MSCX] |^\[Nest\]/g
  return !/(?: - \S+|\]) \[$|^\[$/.test(before) && /\p{L}/u.test(before.replace(labels, ''))
}

export const hasTime = (text: string): boolean => findTimestamp(text) !== undefined

/** Nanoseconds since 1970 fit a signed 64-bit integer until this time, in the year 2262. */
const latestMs = 9_223_372_036_854

/** Dates such as 0001-01-01, 1970-01-01 and 9999-12-31 stand for "unset" or "never". */
const ifPlausible = (atMs: number | undefined): number | undefined =>
  atMs !== undefined && atMs >= dayMs && atMs <= latestMs ? atMs : undefined

export const timeOfText = (text: string, local?: LocalTime): number | undefined =>
  ifPlausible(statedTime(text, local))

function statedTime(text: string, local?: LocalTime): number | undefined {
  const {
    year,
    month = '',
    day = '',
    hour = '',
    rest,
    half,
    zone,
  } = findTimestamp(text)?.groups ?? {}
  if (rest === undefined) return undefined
  const hours = half === undefined ? hour : (Number(hour) % 12) + (half === 'P' ? 12 : 0)
  const date = `${pad2(months.indexOf(month) + 1 || month)}-${pad2(day)}T${pad2(hours)}:${rest}`
  if (zone !== undefined) return parseInstant(`${year}-${date}${zone}`)
  if (local === undefined) return undefined
  const thisYear = new Date(local.nowMs + dayMs).getUTCFullYear()
  const localMs = (year === undefined ? [thisYear, thisYear - 1] : [year])
    .map((candidate) => parseInstant(`${candidate}-${date}Z`))
    .find((atMs) => atMs !== undefined && (year !== undefined || atMs <= local.nowMs + dayMs))
  return localMs && localMs - local.zone.offsetMs(localMs - local.zone.offsetMs(localMs))
}

/** The value of a field: text, or seconds to nanoseconds since 1970. A smaller number is a duration. */
export function timeOfField(value: unknown, local?: LocalTime): number | undefined {
  const isNumber =
    typeof value === 'number' || /^[\d.]{10,20}$/.test(`${typeof value === 'string' && value}`)
  if (!isNumber) return typeof value === 'string' ? timeOfText(value, local) : undefined
  const number = Number(value)
  const unit = [1, 1e3, 1e6, 1e9].find((scale) => number >= 1e9 * scale && number < 1e10 * scale)
  return unit && ifPlausible(Math.floor((number * 1_000) / unit))
}
