/**
 * The JavaScript values of SQL types, from the integers in which engines keep them. Both drivers use these, so they agree.
 */
import { InvalidArgumentError } from '../../../core/errors/errors.ts'
import { shownValue } from '../../../core/options/arguments.ts'
import type { SqlRow, SqlValue } from './sql-engine.ts'

const dayMs = 86_400_000
const dayMicros = 86_400_000_000n

export function formatDecimal(unscaled: bigint, scale: number): string {
  if (scale <= 0) return `${unscaled * 10n ** BigInt(-scale)}`
  const digits = `${unscaled < 0n ? -unscaled : unscaled}`.padStart(scale + 1, '0')
  return `${unscaled < 0n ? '-' : ''}${digits.slice(0, -scale)}.${digits.slice(-scale)}`
}

/** Rounds down, also before 1970. */
export function toTimestamp(column: string, ticks: bigint, ticksPerSecond: bigint): Date {
  const scaled = ticks * 1_000n
  const ms = scaled / ticksPerSecond - (scaled % ticksPerSecond < 0n ? 1n : 0n)
  const date = new Date(Number(ms))
  if (Number.isNaN(date.getTime()))
    throw unsupportedError(column, 'has a time that no Date can hold')
  return date
}

export function formatDate(column: string, days: number): string {
  const date = new Date(days * dayMs)
  if (Number.isNaN(date.getTime()))
    throw unsupportedError(column, 'has a date that no Date can hold')
  return date.toISOString().slice(0, -'T00:00:00.000Z'.length)
}

export function formatTime(nanoseconds: bigint): string {
  const [whole = '', fraction = ''] = formatDecimal(nanoseconds, 9).split('.')
  const seconds = Number(whole)
  const clock = [seconds / 3_600, (seconds / 60) % 60, seconds % 60]
    .map((part) => `${Math.floor(part)}`.padStart(2, '0'))
    .join(':')
  return `${clock}.${fraction}`.replace(/\.?0*$/, '')
}

/** Whole days are carried over, because Spark does not tell one day from 24 hours. */
export function toInterval(months: number, days: number, micros: bigint): SqlValue {
  return {
    months,
    days: days + Number(micros / dayMicros),
    microseconds: Number(micros % dayMicros),
  }
}

export function unsupportedError(column: string, problem: string): InvalidArgumentError {
  return new InvalidArgumentError(
    `the column ${shownValue(column)} ${problem}; expected a cast to a string in the statement`,
  )
}

/**
 * Returns a function that builds a row or struct from its field values.
 * @throws {InvalidArgumentError} if two fields share a name, because one would be lost.
 */
export function createRowBuilder(
  names: readonly string[],
): (read: (field: number) => SqlValue) => SqlRow {
  const duplicate = names.find((name, index) => names.indexOf(name) !== index)
  if (duplicate !== undefined) {
    throw new InvalidArgumentError(
      `the result has two columns or fields named ${shownValue(duplicate)}; expected an alias for one`,
    )
  }
  // A copy of this has each name as its own property, even `__proto__`.
  const blank: Record<string, SqlValue> = Object.fromEntries(names.map((name) => [name, null]))
  return (read) => {
    const row = { ...blank }
    for (let field = 0; field < names.length; field++) row[names[field] as string] = read(field)
    return row
  }
}
