/**
 * The CSV reader: gives the records of a split. A record of several lines stands in the place of its first. If its quotes are
 * wrong, only its first line is bad, and reading goes on with the second.
 */
import { SchemaMismatchError } from '../../../../core/errors/errors.ts'
import { headBytes, latin1 } from '../../../../core/runtime/reading/encoding.ts'
import { lineBytesMax } from '../../../../core/runtime/reading/lines.ts'
import { Ambiguity, BadRecord, type Batch, isRecord } from '../bad-record.ts'
import type { CsvOptions } from '../options.ts'
import type { Split } from '../splits.ts'
import { findLineStart, type Sample, type TextFile } from '../text-file.ts'
import { createRecordBuilder, type RecordBuilder } from './columns.ts'
import { Cursor, escapeHint } from './cursor.ts'
import { detectLayout, filledCount, type Layout } from './layout.ts'
import { closesAfter, findRecordBoundary, positionAfter } from './split-boundaries.ts'
import { findTotalLabel, mayHaveLabel, type TotalLabel } from './total-label.ts'
import { createTotalClassifier, type Verdict } from './total-row.ts'

const batchLines = 1_024
const unclosed = new BadRecord(
  `the line has a quote that is not closed within ${lineBytesMax} characters or before the end of the file; ${escapeHint}`,
)
const malformed = new BadRecord(
  `the line has a quote that is not closed, or text after a closing quote; a quote inside quotes must be doubled (""); ${escapeHint}`,
)

/** A row with a label such as `Total`. It is held back until it is known whether another record follows. */
class LabelledRow {
  readonly cells: readonly string[]
  readonly label: TotalLabel
  readonly record: unknown

  constructor(cells: readonly string[], label: TotalLabel, record: unknown) {
    this.cells = cells
    this.label = label
    this.record = record
  }
}

/** A row with one filled cell below a labelled row. It is a record, but the labelled row can still be the total. */
class Footnote {
  readonly record: unknown

  constructor(record: unknown) {
    this.record = record
  }
}

export async function* readCsv(file: TextFile, split: Split): AsyncGenerator<Batch> {
  const { input } = split
  const sample = await file.sample()
  const layout = readLayout(file, sample, input)
  if (layout === undefined) return requireEmpty(split, sample.text, sample.isWhole)
  const dataStart = file.isSplittable ? await positionAfter(file, layout.headerEnd) : 0
  const boundaryAt = (position: number) => findRecordBoundary(file, layout, dataStart, position)
  const start = split.start === 0 ? 0 : await boundaryAt(split.start)
  const end = file.isSplittable ? await boundaryAt(split.end) : file.sizeBytes
  const nextStart = () => findLineStart(file.read, end, file.sizeBytes)
  const parser = createRecordParser(
    layout,
    createRecordBuilder(split, layout),
    start === 0 ? layout.headerEnd : 0,
  )
  const classify = createTotalClassifier(layout, sample.isWhole)
  const totals = createTotalRowFilter(({ cells, label }, isLast) => {
    if (input.totalRow === 'keep') return 'keep'
    const verdict = classify(cells, label, isLast)
    // The option is about totals, so it does not drop a company with ordinary numbers.
    const isOrdinary = verdict === 'keep' && (label.mayBeName || !isLast)
    return isOrdinary ? verdict : (input.totalRow ?? verdict)
  })

  for await (const block of file.blocks(start, end)) {
    for (const batch of typeof block === 'string'
      ? parser.push(block)
      : parser.end(file.reject(block)))
      yield totals.pass(batch)
  }
  for (const batch of parser.push('', true)) yield totals.pass(batch)
  if (parser.isOpen() && (await closesAfter(file, layout, await nextStart()))) {
    const reason =
      'a quoted field with line breaks is too long to be found at the border between two tasks'
    yield [...totals.end(false), new Ambiguity(`${reason}; set multiline: true`)]
  }
  for (const batch of parser.end()) yield totals.pass(batch)
  if (totals.isWaiting()) yield totals.end(await hasNoRow(file, layout, await nextStart()))
}

/** The sample lacks its unreadable lines, so none of them may be where the header could be. */
function readLayout(file: TextFile, sample: Sample, input: CsvOptions): Layout | undefined {
  const { text, unreadable } = sample
  if (unreadable === undefined) return detectLayout(file.path, text, input)
  const { line } = unreadable
  const bad = file.reject(unreadable)
  const error = new SchemaMismatchError(`${file.path}:${line}: ${bad.reason}`, {
    details: { file: file.path, line },
  })
  const isFirst = line === (input.headerLine ?? (input.header ? undefined : 1))
  if (isFirst || bad instanceof Ambiguity) throw error
  const layout = detectLayout(file.path, text, input)
  const isGuessed = input.headerLine === undefined && input.header === undefined
  if (layout === undefined || (isGuessed && line <= layout.headerEnd)) throw error
  return layout
}

function requireEmpty({ file, input }: Split, text: string, isWhole: boolean): void {
  if (isWhole && (text.trim() === '' || input.headerLine === undefined)) return
  const from = input.headerLine ? ` from line ${input.headerLine} (headerLine) on` : ''
  throw new SchemaMismatchError(`${file.path} has no header${from} in its first 64 KiB`)
}

/** Whether only empty rows and notes follow. */
async function hasNoRow(file: TextFile, layout: Layout, position: number): Promise<boolean> {
  if (file.sizeBytes - position > headBytes) return false
  const cursor = new Cursor(latin1(await file.read(position, headBytes)), layout)
  while (cursor.position < cursor.text.length) {
    if (cursor.next() !== 'record') cursor.skipLine()
    else if (filledCount(cursor.fields.slice(0, cursor.count)) > 1) return false
  }
  return true
}

function createRecordParser(layout: Layout, buildRecord: RecordBuilder, headerLines: number) {
  let linesToSkip = headerLines
  /** The unparsed text, from the start of a record whose quote is still open. */
  let open = ''
  /** That text is parsed again only after its length has doubled. */
  let parseAtLength = 0
  let isBelowLabel = false

  function toEntry(fields: readonly string[], count: number, record: unknown): unknown {
    if (layout.header.length < 2 || !(isBelowLabel || mayHaveLabel(fields, count))) return record
    const cells = fields.slice(0, count)
    if (isBelowLabel && filledCount(cells) <= 1)
      return isRecord(record) ? new Footnote(record) : record
    const label = findTotalLabel(cells)
    isBelowLabel = label !== undefined
    return label ? new LabelledRow(cells, label, record) : record
  }

  /** Fills the batch until the text ends, the batch is full, or a line with bad quotes is rejected, which is slow. */
  function fill(cursor: Cursor, batch: Batch, isLast: boolean): 'open' | 'more' {
    const { text, fields } = cursor
    for (; linesToSkip > 0 && cursor.position < text.length; linesToSkip--) {
      cursor.skipLine()
      batch.push(undefined)
    }
    while (cursor.position < text.length && batch.length < batchLines) {
      const from = cursor.position
      const status = cursor.next()
      if (status === 'record' && (cursor.lines === 1 || cursor.position - from <= lineBytesMax)) {
        batch.push(toEntry(fields, cursor.count, buildRecord(fields, cursor.count)))
        for (let line = 1; line < cursor.lines; line++) batch.push(undefined)
      } else if (status === 'record') {
        batch.push(
          new Ambiguity(
            `the record has more than ${lineBytesMax} characters; is a quote not closed?`,
          ),
        )
      } else if (status === 'open' && !isLast && text.length - from <= lineBytesMax) {
        return 'open'
      } else {
        batch.push(status === 'open' ? unclosed : malformed)
        cursor.skipLine()
        break
      }
    }
    return 'more'
  }

  function* parseBatches(isLast: boolean): Generator<Batch> {
    const cursor = new Cursor(open, layout)
    for (let state = 'more'; state === 'more' && cursor.position < open.length; ) {
      const batch: Batch = []
      state = fill(cursor, batch, isLast)
      yield batch
    }
    open = open.slice(cursor.position)
    parseAtLength = Math.min(2 * open.length, lineBytesMax + 1)
  }

  return {
    push(block: string, isForced = false): Iterable<Batch> {
      open += block
      return isForced || open.length >= parseAtLength ? parseBatches(false) : []
    },
    isOpen: () => open !== '',
    /** @param line a line that follows, whose quotes are unknown. */
    *end(line?: BadRecord): Generator<Batch> {
      yield* parseBatches(true)
      if (!line) return
      const isSkipped = linesToSkip > 0
      linesToSkip -= 1
      yield [isSkipped ? undefined : line]
    },
  }
}

function createTotalRowFilter(classify: (row: LabelledRow, isLast: boolean) => Verdict) {
  /** A labelled row, and the lines without a record after it. */
  let waiting: Batch = []
  const isWrapped = (entry: unknown) => entry instanceof LabelledRow || entry instanceof Footnote
  function unwrap(entry: unknown, isLast: boolean): unknown {
    if (!(entry instanceof LabelledRow)) return entry instanceof Footnote ? entry.record : entry
    const verdict = classify(entry, isLast)
    if (verdict !== 'unclear') return verdict === 'keep' ? entry.record : undefined
    const row = isLast ? 'the last row' : 'the row'
    return new Ambiguity(`${row} may be a row of totals; set totalRow: 'skip' or 'keep'`)
  }
  return {
    pass(next: Batch): Batch {
      if (waiting.length === 0 && !next.some(isWrapped)) return next
      const batch = waiting.concat(next)
      const last = batch.findLastIndex((entry) => isRecord(entry) && !(entry instanceof Footnote))
      const waits = batch[last] instanceof LabelledRow && batch.length - last < headBytes
      waiting = waits ? batch.splice(last) : []
      return batch.map((entry) => unwrap(entry, false))
    },
    isWaiting: () => waiting.length > 0,
    end: (isLastRow: boolean): Batch => waiting.map((entry) => unwrap(entry, isLastRow)),
  }
}
