/**
 * The order of the writes of one id. A shard keeps the highest stored version, and this mapping is a format.
 *
 *   from a clock, in microseconds │ rowVersionBase │ row version 0 │ row version 1 │ …
 *
 * A row version has a range of stored versions. Its lower half is for `set`, which may be repeated with other content, as two updates
 * in one second of a `DATETIME` are. The upper half is for `delete`, and for later writes without a version.
 */
import { InvalidArgumentError } from '../../../core/errors/errors.ts'
import { shownValue } from '../../../core/options/arguments.ts'
import { rowVersionBase } from '../../../core/ports/search/search-store.ts'
import type { Clock } from '../../../core/runtime/clock.ts'

/** A counter or a time of a row, as SQL clients return it. */
export type RowVersion = number | bigint | string | Date

export interface WriteOrder {
  /** The stored version to try first. */
  readonly first: number
  /** @returns the version with which to replace one that is stored, or `undefined` if the write is outdated. */
  above(stored: number): number | undefined
}

const rangeLength = 256
/** Milliseconds until 2109. Higher versions, such as microseconds, have ranges of 1, so that they fit in 53 bits. */
const wideMax = 2 ** 42
const rowVersionMax = 3_800_000_000_000_000

const rangeStart = (row: number): number =>
  rowVersionBase + Math.min(row, wideMax) * (rangeLength - 1) + row
const upperHalf = (row: number): number => rangeStart(row) + (row < wideMax ? rangeLength / 2 : 1)

/** @throws {InvalidArgumentError} */
export function toRowVersion(subject: string, version: RowVersion): number {
  const isNumeric =
    typeof version === 'string'
      ? /^\d{1,20}$/.test(version)
      : typeof version === 'number' || typeof version === 'bigint' || version instanceof Date
  const row = isNumeric ? Number(version) : Number.NaN
  if (Number.isInteger(row) && row >= 0 && row <= rowVersionMax) return row
  throw new InvalidArgumentError(
    `${subject} is ${shownValue(version)}; expected a Date, or an integer from 0 to ${rowVersionMax} as a number, bigint or digits`,
  )
}

export function rowOrder(row: number, isDeletion: boolean): WriteOrder {
  if (isDeletion) return { first: upperHalf(row), above: () => undefined }
  return {
    first: rangeStart(row),
    above: (stored) => (stored + 1 < upperHalf(row) ? stored + 1 : undefined),
  }
}

export const clockVersion = (clock: Clock): number => Math.floor(clock.wallMs() * 1_000)

/** @returns a function that orders a write without a version. It replaces whatever is stored, regardless of clock skew. */
export function createClockOrder(clock: Clock): () => WriteOrder {
  let lastVersion = 0
  function next(): number {
    lastVersion = Math.max(lastVersion + 1, clockVersion(clock))
    return lastVersion
  }
  function above(stored: number): number {
    if (stored >= rowVersionBase) {
      const row = Math.floor((stored - rowVersionBase) / rangeLength)
      return row < wideMax ? Math.max(stored + 1, upperHalf(row)) : stored + 1
    }
    lastVersion = Math.max(lastVersion, stored)
    return next()
  }
  return () => ({ first: next(), above })
}

/** @param apply returns the stored version if that is higher. */
export async function applyInOrder(
  { first, above }: WriteOrder,
  apply: (version: number) => Promise<number | undefined>,
): Promise<void> {
  const newer = await apply(first)
  const second = newer === undefined ? undefined : above(newer)
  // This is above all earlier writes, so any newer one is concurrent and may replace it.
  if (second !== undefined) await apply(second)
}
