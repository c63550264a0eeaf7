/**
 * Finds the separator and the header of a CSV file in a sample of its first lines. The sample is parsed with each
 * candidate separator, and the one that gives the most rows of the header's width wins. Options and Excel's first line
 * `sep=;` override the detection.
 */
import { SchemaMismatchError } from '../../../../core/errors/errors.ts'
import type { CsvOptions } from '../options.ts'
import { Cursor, columnsMax, type Dialect, escapeHint } from './cursor.ts'
import {
  findHeader,
  type HeaderChoice,
  isComment,
  requireCertainHeader,
  type SampleRow,
} from './header.ts'

export interface Layout extends Dialect {
  readonly header: readonly string[]
  /** The line of the header, and its last line. */
  readonly headerLine: number
  readonly headerEnd: number
  /** The rows of the sample that are not empty. */
  readonly rows: readonly (readonly string[])[]
}

/** The sample as it reads with one separator. */
interface Table {
  readonly delimiter: string
  /** The rows from the header on. */
  readonly rows: readonly SampleRow[]
  readonly alternative: SampleRow | undefined
  readonly width: number
  /** How many rows have the width of the header. */
  readonly fitting: number
}

const delimiters = [',', ';', '\t', '|']
/** How many rows are parsed with each candidate separator. */
const rowsMax = 200
/** A line with bad quotes is slow to parse, so the sample ends after this many. */
const malformedLinesMax = 50

export const filledCount = (cells: readonly string[]): number =>
  cells.reduce((count, cell) => count + (cell.trim() === '' ? 0 : 1), 0)

/** @returns `undefined` if the sample has only empty lines. @throws {SchemaMismatchError} */
export function detectLayout(path: string, text: string, options: CsvOptions): Layout | undefined {
  const declared = /^"?sep=(.)"?[,;\t]*(?:[\r\n]|$)/i.exec(text)?.[1]
  const explicit = options.delimiter ?? declared
  const firstLine = options.headerLine ?? (declared ? 2 : 1)
  const hasEscapes = options.escape === '\\'
  const tables = (explicit ? [explicit] : delimiters).map((delimiter) => {
    const rows = parseRows(text, { delimiter, isPadded: false, hasEscapes }, firstLine, rowsMax)
    const isHeaderGiven = Boolean(options.headerLine || options.header)
    return toTable(delimiter, rows, isHeaderGiven ? { index: 0 } : findHeader(rows))
  })
  const { delimiter, rows, alternative } = chooseTable(path, tables)
  const [first] = rows
  if (first === undefined) return undefined
  // The option `header` alone says that the file has none. With `headerLine`, it renames the columns of that line.
  const hasHeader = options.header === undefined || options.headerLine !== undefined
  if (first.cells.length === 0 && hasHeader) {
    throw new SchemaMismatchError(
      `${path}:${first.line} is no header: it has a quote that is not closed, or text after a closing quote; if it is a title, set headerLine; ${escapeHint}`,
    )
  }
  if (first.cells.length >= columnsMax)
    throw new SchemaMismatchError(
      `${path}:${first.line} has ${columnsMax} columns or more; expected fewer`,
    )
  // A header such as `sku, quantity` shows that the file has spaces after its separators.
  const later = first.cells.slice(1).filter((cell) => cell !== '')
  const isPadded = later.length > 0 && later.every((cell) => cell.startsWith(' '))
  const dialect = {
    delimiter,
    isPadded: isPadded || hasPaddedQuotes(text, delimiter, first),
    hasEscapes,
  }
  const headerEnd = hasHeader ? first.lastLine : firstLine - 1
  const data = parseRows(text, dialect, headerEnd + 1, Number.POSITIVE_INFINITY)
  if (hasHeader && options.headerLine === undefined)
    requireCertainHeader(path, first, alternative, data, options.missing)
  return {
    ...dialect,
    header: options.header ?? first.cells,
    headerLine: first.line,
    headerEnd,
    rows: data.map(({ cells }) => cells).filter((cells) => cells.length > 0),
  }
}

function toTable(
  delimiter: string,
  sample: readonly SampleRow[],
  { index, alternative }: HeaderChoice,
): Table {
  const rows = sample.slice(index)
  const width = rows[0]?.cells.length ?? 0
  const fitting = rows.filter((row, at) => {
    if (at > 0 && isComment(row)) return false
    return row.cells.length >= width && filledCount(row.cells.slice(width)) === 0
  })
  return { delimiter, rows, alternative, width, fitting: fitting.length }
}

/** Detects a header such as `"sku", "quantity"`, whose spaces the cursor has dropped. */
function hasPaddedQuotes(text: string, delimiter: string, { line, cells }: SampleRow): boolean {
  const header = text.split(/\r\n?|\n/, line).at(-1) ?? ''
  return cells.length > 1 && header.split(`${delimiter} `).length === cells.length
}

/** Returns the rows from `firstLine` on that are not blank. A line with bad quotes becomes a row without cells. */
function parseRows(
  text: string,
  dialect: Dialect,
  firstLine: number,
  countMax: number,
): SampleRow[] {
  const cursor = new Cursor(text, dialect)
  const rows: SampleRow[] = []
  let followsBlank = false
  let malformedLines = 0
  for (let line = 1; cursor.position < text.length;) {
    if (rows.length >= countMax || malformedLines >= malformedLinesMax) break
    if (line >= firstLine && cursor.next() === 'record') {
      const cells = cursor.fields.slice(0, cursor.count)
      const filled = filledCount(cells)
      const lastLine = line + cursor.lines - 1
      if (filled > 0) rows.push({ cells, filled, line, lastLine, followsBlank })
      followsBlank = filled === 0 || /^(#|\/\/|```)/.test(cells[0] ?? '')
      line = lastLine + 1
      continue
    }
    cursor.skipLine()
    if (line >= firstLine) {
      malformedLines += 1
      rows.push({ cells: [], filled: 1, line, lastLine: line, followsBlank })
    }
    followsBlank = false
    line += 1
  }
  return rows
}

/**
 * Prefers the table with the most fitting rows, and then the widest. The first of `tables` is that of the comma, or the
 * only one.
 * @throws {SchemaMismatchError} two separators are equally good.
 */
function chooseTable(path: string, tables: readonly Table[]): Table {
  const byComma = tables[0] as Table
  const [best, second] = tables
    .filter(({ width, fitting, rows }) => width > 1 && (fitting > 1 || rows.length === 1))
    .sort((one, other) => other.fitting - one.fitting || other.width - one.width)
  if (best === undefined)
    return tables.find(({ width }) => width > 1) ?? requireNoTitle(path, tables)
  if (best.fitting !== second?.fitting) return best
  // `Price, EUR;Weight, kg` above decimal commas splits as well at its commas, and into one more column.
  const hasUnits = best.rows[0]?.cells.slice(1).every((cell) => cell.startsWith(' '))
  if (best === byComma && hasUnits && best.width === second.width + 1) return second
  if (best.width !== second.width) return best
  const [one, other] = [best, second].map(({ delimiter }) => JSON.stringify(delimiter))
  if (best === byComma && best.rows.length === 1) return best
  throw new SchemaMismatchError(
    `${path}:${best.rows[0]?.line}: the separator can be ${one} or ${other}; set the option delimiter`,
  )
}

/** The first line has one field. That is a file of one column, unless it reads like a title above a table. */
function requireNoTitle(path: string, tables: readonly Table[]): Table {
  const byComma = tables[0] as Table
  for (const { delimiter, rows } of tables.slice(1)) {
    const [first, second, ...rest] = rows
    const width = second?.cells.length ?? 0
    if (width < 2 || rest.length === 0 || !/\s/.test(first?.cells[0] ?? '')) continue
    if (rest.some(({ cells }) => cells.length !== width)) continue
    throw new SchemaMismatchError(
      `${path}:${first?.line} can be a title above a table with the separator ${JSON.stringify(delimiter)}, or the header of one column; set headerLine: ${second?.line} or delimiter: ','`,
    )
  }
  return byComma
}
