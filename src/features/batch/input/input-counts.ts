/**
 * Counters of an input. A task knows lines only from the start of its split. Adding the splits in order gives each bad record
 * its line in the file, and makes a job fail for the same record whichever task ends first.
 */
import { HoldfastError } from '../../../core/errors/errors.ts'
import type { BadRecord } from './bad-record.ts'
import type { TaskInput } from './pages.ts'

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

/** Where a task found a record. `line` is counted from the start of its split. Releases before 0.6 set no `file`. */
export interface Place {
  readonly line: number
  readonly file?: string | undefined
}

export interface SplitCounts {
  /** Of the task's last split. */
  lines: number
  /** Set if the task read a page: the first byte of its first split. */
  readonly start?: number
  records: number
  skipped: number
  readonly badRecords: (BadRecord & Place)[]
  /** Fails the job whatever `skipMax` is. It is also the first of `badRecords`. */
  readonly ambiguity?: BadRecord & Place
}

export interface InputCounter {
  readonly total: InputCounts
  /**
   * @returns a function that gives the file and line of a place in this task.
   * @throws more records are bad than may be skipped.
   */
  add(split: TaskInput, counts: SplitCounts): (place: Place) => { file: string; line: number }
}

export const badRecordsMax = 10

export function createInputCounter(): InputCounter {
  const badRecords: InputCounts['badRecords'][number][] = []
  const total = { records: 0, skipped: 0, badRecords }
  let lines = 0
  let firstCode = ''
  return {
    total,
    add(split, counts) {
      const { skipMax } = split.input
      const [path, start] = 'page' in split ? ['', counts.start] : [split.file.path, split.start]
      const before = start === 0 ? 0 : lines
      const locate = ({ file = path, line }: Place) => ({ file, line: before + line })
      if (counts.ambiguity) {
        const { code, reason } = counts.ambiguity
        throw recordError(code, '', { ...locate(counts.ambiguity), reason })
      }
      lines = before + counts.lines
      total.records += counts.records
      total.skipped += counts.skipped
      for (const bad of counts.badRecords.slice(0, badRecordsMax - badRecords.length)) {
        badRecords.push({ ...locate(bad), reason: bad.reason })
        firstCode ||= bad.code
      }
      const [first] = badRecords
      if (first === undefined || total.skipped <= skipMax) return locate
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
