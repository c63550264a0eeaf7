/**
 * Counters of an input. A task knows lines only from the start of its split. Adding the splits in order gives each bad record
 * its line in the file, and makes a job fail for the same record whichever task ends first.
 */
import { HoldfastError } from '../../errors.ts'
import type { BadRecord } from './bad-record.ts'
import type { Split } from './splits.ts'

export interface InputCounts {
  /** The number of records used. Each counts once, however often its task ran. */
  readonly records: number
  readonly skipped: number
  /** The first ten that were skipped. `line` begins at 1; in Parquet and in a JSON array it counts the records. */
  readonly badRecords: readonly {
    readonly file: string
    readonly line: number
    readonly reason: string
  }[]
}

export interface SplitCounts {
  lines: number
  records: number
  skipped: number
  readonly badRecords: (BadRecord & { readonly line: number })[]
  /** Fails the job whatever `skipMax` is. It is also the first of `badRecords`, for a coordinator of 0.2. */
  readonly ambiguity?: BadRecord & { readonly line: number }
}

export interface InputCounter {
  readonly total: InputCounts
  /** @returns the lines of the file before this split. @throws more records are bad than may be skipped. */
  add(split: Split, counts: SplitCounts): number
}

export const badRecordsMax = 10

export function createInputCounter(): InputCounter {
  const badRecords: InputCounts['badRecords'][number][] = []
  const total = { records: 0, skipped: 0, badRecords }
  let lines = 0
  let firstCode = ''
  return {
    total,
    add({ file, start, input: { skipMax } }, counts) {
      const before = start === 0 ? 0 : lines
      if (counts.ambiguity) {
        const { code, line, reason } = counts.ambiguity
        throw recordError(code, '', { file: file.path, line: before + line, reason })
      }
      lines = before + counts.lines
      total.records += counts.records
      total.skipped += counts.skipped
      for (const { line, reason, code } of counts.badRecords.slice(
        0,
        badRecordsMax - badRecords.length,
      )) {
        badRecords.push({ file: file.path, line: before + line, reason })
        firstCode ||= code
      }
      const [first] = badRecords
      if (first === undefined || total.skipped <= skipMax) return before
      const many = skipMax === 0 ? '' : `more than ${skipMax} records are bad; the first is `
      throw recordError(firstCode, many, first)
    },
  }
}

function recordError(
  code: string,
  prefix: string,
  record: InputCounts['badRecords'][number],
): Error {
  const { file, line, reason } = record
  const details = { file, line }
  return new HoldfastError(code, 'invalid', `${prefix}${file}:${line}: ${reason}`, { details })
}
