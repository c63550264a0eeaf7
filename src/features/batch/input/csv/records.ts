/**
 * The CSV reader: gives the records of a split, in batches with one entry for each line, so that errors can name the
 * line. A record of several lines stands in the place of its first. If its quotes are wrong, only its first line is
 * bad, and reading goes on with the second.
 *
 * Blocks of text pass through two stages. `RecordParser` turns them into records, and wraps those with a label such as
 * `Total`. `TotalRowFilter` unwraps or drops these, and holds one back until it is known whether it is the file's last
 * row.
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
const tooLong = new Ambiguity(
  `the record has more than ${lineBytesMax} characters; is a quote not closed?`,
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
  const headerLines = start === 0 ? layout.headerEnd : 0
  const parser = new RecordParser(layout, createRecordBuilder(split, layout), headerLines)
  const classify = createTotalClassifier(layout, sample.isWhole)
  const totals = new TotalRowFilter(({ cells, label }, isLast) => {
    if (input.totalRow === 'keep') return 'keep'
    const verdict = classify(cells, label, isLast)
    // The option is about totals, so it does not drop a company with ordinary numbers.
    const isOrdinary = verdict === 'keep' && (label.mayBeName || !isLast)
    return isOrdinary ? verdict : (input.totalRow ?? verdict)
  })

  for await (const block of file.blocks(start, end)) {
    const batches = typeof block === 'string' ? parser.push(block) : parser.skip(file.reject(block))
    for (const batch of batches) yield totals.pass(batch)
  }
  for (const batch of parser.parse(false)) yield totals.pass(batch)
  // If the open quote closes in the next split, the boundary was put inside a record, and the next task misreads it.
  if (parser.hasOpenQuote && (await closesAfter(file, layout, await nextStart()))) {
    const reason =
      'a quoted field with line breaks is too long to be found at the border between two tasks'
    yield [...totals.end(false), new Ambiguity(`${reason}; set multiline: true`)]
  }
  for (const batch of parser.parse(true)) yield totals.pass(batch)
  if (totals.isWaiting) yield totals.end(await hasNoRow(file, layout, await nextStart()))
}

/**
 * Unreadable lines are blank in the sample. If one of them could be the header, the wrong row would be chosen, so that
 * fails.
 */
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

class RecordParser {
  readonly #layout: Layout
  readonly #buildRecord: RecordBuilder
  /** The lines of the title and the header that have not been passed yet. */
  #linesToSkip: number
  /** After `parse`, this is empty or begins with a record whose quote is still open. */
  #unparsed = ''
  /** An open record is parsed again only after the text has doubled, which keeps the work linear. */
  #parseAtLength = 0
  /** Whether the last row, apart from footnotes, had a label such as `Total`. */
  #isBelowLabel = false

  constructor(layout: Layout, buildRecord: RecordBuilder, headerLines: number) {
    this.#layout = layout
    this.#buildRecord = buildRecord
    this.#linesToSkip = headerLines
  }

  /** Valid after `parse`. */
  get hasOpenQuote(): boolean {
    return this.#unparsed !== ''
  }

  /** @param block whole lines. */
  push(block: string): Iterable<Batch> {
    this.#unparsed += block
    return this.#unparsed.length >= this.#parseAtLength ? this.parse(false) : []
  }

  /** Passes a line that could not be decoded. Its quotes are unknown, so an open record ends before it. */
  *skip(line: BadRecord): Generator<Batch> {
    yield* this.parse(true)
    const isAboveData = this.#linesToSkip > 0
    this.#linesToSkip -= 1
    yield [isAboveData ? undefined : line]
  }

  /** @param isLast no text follows that could close a quote, so an open one makes its line a bad record. */
  *parse(isLast: boolean): Generator<Batch> {
    const cursor = new Cursor(this.#unparsed, this.#layout)
    for (let state = 'more'; state === 'more' && cursor.position < cursor.text.length;) {
      const batch: Batch = []
      state = this.#fill(cursor, batch, isLast)
      yield batch
    }
    this.#unparsed = cursor.text.slice(cursor.position)
    this.#parseAtLength = Math.min(2 * this.#unparsed.length, lineBytesMax + 1)
  }

  /**
   * Fills the batch until the text ends, the batch is full, or a line with bad quotes is rejected, which is slow.
   * @returns `open` if the next record needs more text.
   */
  #fill(cursor: Cursor, batch: Batch, isLast: boolean): 'open' | 'more' {
    const { text } = cursor
    for (; this.#linesToSkip > 0 && cursor.position < text.length; this.#linesToSkip--) {
      cursor.skipLine()
      batch.push(undefined)
    }
    while (cursor.position < text.length && batch.length < batchLines) {
      const from = cursor.position
      const status = cursor.next()
      if (status !== 'record') {
        const mayCloseLater = status === 'open' && !isLast && text.length - from <= lineBytesMax
        if (mayCloseLater) return 'open'
        batch.push(status === 'open' ? unclosed : malformed)
        cursor.skipLine()
        break
      }
      if (cursor.lines > 1 && cursor.position - from > lineBytesMax) {
        batch.push(tooLong)
        continue
      }
      batch.push(this.#toEntry(cursor.fields, cursor.count))
      for (let line = 1; line < cursor.lines; line++) batch.push(undefined)
    }
    return 'more'
  }

  /** Builds the record, and wraps it if `TotalRowFilter` must look at it. */
  #toEntry(fields: readonly string[], count: number): unknown {
    const record = this.#buildRecord(fields, count)
    if (this.#layout.header.length < 2) return record
    if (!this.#isBelowLabel && !mayHaveLabel(fields, count)) return record
    const cells = fields.slice(0, count)
    if (this.#isBelowLabel && filledCount(cells) <= 1)
      return isRecord(record) ? new Footnote(record) : record
    const label = findTotalLabel(cells)
    this.#isBelowLabel = label !== undefined
    return label ? new LabelledRow(cells, label, record) : record
  }
}

const isWrapped = (entry: unknown): boolean =>
  entry instanceof LabelledRow || entry instanceof Footnote

class TotalRowFilter {
  readonly #classify: (row: LabelledRow, isLast: boolean) => Verdict
  /** Empty, or a labelled row that may be the file's last, and the blank lines, bad lines and footnotes after it. */
  #waiting: Batch = []

  constructor(classify: (row: LabelledRow, isLast: boolean) => Verdict) {
    this.#classify = classify
  }

  get isWaiting(): boolean {
    return this.#waiting.length > 0
  }

  /** Returns the entries that can be decided now, in their order. */
  pass(next: Batch): Batch {
    if (!this.isWaiting && !next.some(isWrapped)) return next
    const batch = this.#waiting.concat(next)
    const last = batch.findLastIndex((entry) => isRecord(entry) && !(entry instanceof Footnote))
    // The limit bounds the memory for a file that ends in a great many blank lines.
    const mustWait = batch[last] instanceof LabelledRow && batch.length - last < headBytes
    this.#waiting = mustWait ? batch.splice(last) : []
    return batch.map((entry) => this.#unwrap(entry, false))
  }

  /** Returns the entries that wait. @param isLastRow whether no row follows in the file. */
  end(isLastRow: boolean): Batch {
    return this.#waiting.map((entry) => this.#unwrap(entry, isLastRow))
  }

  #unwrap(entry: unknown, isLast: boolean): unknown {
    if (entry instanceof Footnote) return entry.record
    if (!(entry instanceof LabelledRow)) return entry
    const verdict = this.#classify(entry, isLast)
    if (verdict === 'keep') return entry.record
    if (verdict === 'skip') return undefined
    const row = isLast ? 'the last row' : 'the row'
    return new Ambiguity(`${row} may be a row of totals; set totalRow: 'skip' or 'keep'`)
  }
}
