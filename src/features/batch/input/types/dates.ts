/**
 * Dates and times in cells: ISO 8601, `2026/01/31`, `31.01.2026`, `1/31/2026 2:05 PM`, `31 Jan 2026`, `January 31, 2026`.
 * A time without an offset is UTC, so that every worker reads the same instant.
 */

export type DateOrder = 'dmy' | 'mdy'

const months =
  'january february march april may june july august september october november december'.split(' ')
const time =
  /(?:T|,?\s)(\d\d?):(\d\d)(?::(\d\d)(?:[.,](\d{1,9}))?)?\s?([AP]\.?M\.?)?\s?(?:Z|UTC|GMT|([+-])(\d\d):?(\d\d)?)?$/i
const yearFirst = /^(\d{4})(?:[-/.](\d\d?)[-/.](\d\d?)|(\d\d)(\d\d))$/
const yearLast = /^(\d\d?)([-/.])(\d\d?)\2(\d{4})$/
const named = /^(?:(\d\d?)\.?[ -]([a-z]{3,9})\.?|([a-z]{3,9})\.? (\d\d?)),?[ -](\d{4})$/i

/** @returns milliseconds since 1970, or `undefined` if the cell is no date. */
export function parseInstant(cell: string, order: DateOrder): number | undefined {
  if (cell.length > 60) return undefined
  const match = time.exec(cell)
  const [year, month, day] = parseDay(match ? cell.slice(0, match.index) : cell, order).map(Number)
  if (year === undefined || month === undefined || day === undefined) return undefined
  const date = new Date(0)
  date.setUTCFullYear(year, month - 1, day)
  if (date.getUTCMonth() !== month - 1 || date.getUTCDate() !== day) return undefined
  if (!match) return date.getTime()
  const [, hour, minute, second = 0, fraction = '', half, sign, zoneHour = 0, zoneMinute = 0] =
    match
  if (Number(hour) > (half ? 12 : 23) || Number(minute) > 59 || Number(second) > 59)
    return undefined
  const hours = half ? (Number(hour) % 12) + (/p/i.test(half) ? 12 : 0) : Number(hour)
  const offset = (sign === '-' ? -1 : 1) * (Number(zoneHour) * 60 + Number(zoneMinute))
  const milliseconds = Number(fraction.padEnd(3, '0').slice(0, 3))
  return date.setUTCHours(hours, Number(minute) - offset, Number(second), milliseconds)
}

/** `15. 1. 2026`, `2026. 01. 15.`, `2026年1月15日` and `15.1.2026 г.` with nothing but points between their numbers. */
const withPoints = (text: string): string =>
  text.replace(/^(\d{1,4})[.年년] ?(\d\d?)[.月월] ?(\d{1,4})(?:[.日일]|\s?[гr]\.)?$/, '$1.$2.$3')

const shortYear = /^(\d\d?([-/. ])(?:\d\d?|[a-z]{3,9})\2)(\d\d)(?=$|,?\s)/i

/** Completes a year of two digits at the end of a date, to one of the hundred years from `yearMin` on. */
export function withCentury(cell: string, yearMin: number | undefined): string {
  if (yearMin === undefined) return cell
  return cell.replace(
    shortYear,
    (_, start, _separator, year) =>
      `${start}${yearMin + ((Number(year) + 100 - (yearMin % 100)) % 100)}`,
  )
}

function parseDay(cell: string, order: DateOrder): unknown[] {
  const text = withPoints(cell)
  const iso = yearFirst.exec(text)
  if (iso) return [iso[1], iso[2] ?? iso[4], iso[3] ?? iso[5]]
  const [, first, , second, year] = yearLast.exec(text) ?? []
  if (year) return order === 'dmy' ? [year, second, first] : [year, first, second]
  const words = named.exec(text)
  if (!words) return []
  const name = `${words[2] ?? words[3]}`.toLowerCase()
  return [words[5], months.findIndex((month) => month.startsWith(name)) + 1, words[1] ?? words[4]]
}

export const isDate = (cell: string): boolean =>
  (parseInstant(cell, 'dmy') ?? parseInstant(cell, 'mdy')) !== undefined

/** The only order in which the cells are dates. Dates with points have the day first, unless a cell shows otherwise. */
export function detectDateOrder(cells: readonly string[]): DateOrder | undefined {
  const only = (order: DateOrder, other: DateOrder) =>
    cells.some(
      (cell) => parseInstant(cell, other) === undefined && parseInstant(cell, order) !== undefined,
    )
  const isDayFirst = only('dmy', 'mdy')
  const isMonthFirst = only('mdy', 'dmy')
  if (isDayFirst !== isMonthFirst) return isDayFirst ? 'dmy' : 'mdy'
  return !isDayFirst && cells.some((cell) => /^\d\d?\. ?\d\d?\. ?\d{4}/.test(cell))
    ? 'dmy'
    : undefined
}
