/**
 * Finds the separator and the header of a CSV file in a sample of its first lines. A first line that fits the rows below it
 * is always the header. Lines are taken for a title only on evidence; otherwise the rows fail, and name `headerLine`.
 */
import { SchemaMismatchError } from '../../../errors.ts'
import type { CsvOptions } from '../options.ts'
import { isDate } from '../types/dates.ts'
import { isNumber } from '../types/numbers.ts'
import { Cursor, columnsMax, type Dialect, escapeHint } from './cursor.ts'

export interface Layout extends Dialect {
  readonly header: readonly string[]
  /** The line of the header, and its last line. */
  readonly headerLine: number
  readonly headerEnd: number
  /** The rows of the sample that are not empty. */
  readonly rows: readonly (readonly string[])[]
}

interface SampleRow {
  readonly cells: readonly string[]
  readonly filled: number
  readonly line: number
  readonly lastLine: number
  /** Whether the line above is empty or a comment. */
  readonly isSetOff: boolean
}

interface Table {
  readonly delimiter: string
  /** The rows from the header on. */
  readonly rows: readonly SampleRow[]
  readonly width: number
  /** How many rows have the width of the header. */
  readonly fitting: number
}

const delimiters = [',', ';', '\t', '|']
const rowsMax = 200
const titleRowsMax = 50

export const filledCount = (cells: readonly string[]): number =>
  cells.reduce((count, cell) => count + (cell.trim() === '' ? 0 : 1), 0)

/** @returns `undefined` if the sample has only empty lines. @throws {SchemaMismatchError} */
export function detectLayout(path: string, text: string, options: CsvOptions): Layout | undefined {
  const declared = /^"?sep=(.)"?[,;\t]*(?:[\r\n]|$)/i.exec(text)?.[1]
  const explicit = options.delimiter ?? declared
  const firstLine = options.headerLine ?? (declared ? 2 : 1)
  const hasEscapes = options.escape === '\\'
  const tables = (explicit ? [explicit] : delimiters).map((delimiter): Table => {
    const all = parseRows(text, { delimiter, isPadded: false, hasEscapes }, firstLine, rowsMax)
    const rows = all.slice(options.headerLine || options.header ? 0 : findHeaderIndex(all))
    const width = rows[0]?.cells.length ?? 0
    const fits = (row: SampleRow, index: number) =>
      row.cells.length >= width &&
      filledCount(row.cells.slice(width)) === 0 &&
      (index === 0 || !isComment(row))
    return { delimiter, rows, width, fitting: rows.filter(fits).length }
  })
  const { delimiter, rows } = chooseTable(path, tables)
  const [first] = rows
  if (first === undefined) return undefined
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
  const later = first.cells.slice(1).filter((cell) => cell !== '')
  const isPadded = later.length > 0 && later.every((cell) => cell.startsWith(' '))
  const dialect = {
    delimiter,
    isPadded: isPadded || hasPaddedQuotes(text, delimiter, first),
    hasEscapes,
  }
  const headerEnd = hasHeader ? first.lastLine : firstLine - 1
  const data = parseRows(text, dialect, headerEnd + 1, Number.POSITIVE_INFINITY)
  if (hasHeader && options.headerLine === undefined) requireNoData(path, first, data)
  return {
    ...dialect,
    header: options.header ?? first.cells,
    headerLine: first.line,
    headerEnd,
    rows: data.map(({ cells }) => cells).filter((cells) => cells.length > 0),
  }
}

/** Rejects a header that looks like data. A date can name a column of amounts, but hardly a column of dates. */
function requireNoData(path: string, { cells, line }: SampleRow, data: readonly SampleRow[]): void {
  const top = [cells, ...data.slice(0, 20).map((row) => row.cells)]
  const isDates = (_: string, column: number) =>
    top.every((row) => /\D/.test(row[column] ?? '') && isDate(row[column]?.trim() ?? ''))
  if (data.length === 0 || !cells.some(isDates)) return
  throw new SchemaMismatchError(
    `${path}:${line} looks like data; name the columns in the option header, or set headerLine to the line that names them`,
  )
}

/** Detects a header such as `"sku", "quantity"`, whose spaces the cursor has dropped. */
function hasPaddedQuotes(text: string, delimiter: string, { line, cells }: SampleRow): boolean {
  const header = text.split(/\r\n?|\n/, line).at(-1) ?? ''
  return cells.length > 1 && header.split(`${delimiter} `).length === cells.length
}

/** A line that is not CSV has no cells. */
function parseRows(
  text: string,
  dialect: Dialect,
  firstLine: number,
  countMax: number,
): SampleRow[] {
  const cursor = new Cursor(text, dialect)
  const rows: SampleRow[] = []
  let isSetOff = false
  let failures = 0
  for (let line = 1; cursor.position < text.length && rows.length < countMax && failures < 50; ) {
    const isRecord = line >= firstLine && cursor.next() === 'record'
    if (!isRecord) cursor.skipLine()
    const cells = isRecord ? cursor.fields.slice(0, cursor.count) : []
    const lastLine = isRecord ? line + cursor.lines - 1 : line
    const filled = isRecord ? filledCount(cells) : 1
    if (line >= firstLine && !isRecord) failures += 1
    if (line >= firstLine && filled > 0) rows.push({ cells, filled, line, lastLine, isSetOff })
    isSetOff = filled === 0 || /^(#|\/\/|```)/.test(cells[0] ?? '')
    line = lastLine + 1
  }
  return rows
}

/** Returns the most frequent number. In a tie, the last to reach that count wins. */
function modeOf(numbers: readonly number[]): number {
  const counts = new Map<number, number>()
  let mode = 0
  for (const number of numbers) {
    counts.set(number, (counts.get(number) ?? 0) + 1)
    if ((counts.get(number) ?? 0) >= (counts.get(mode) ?? 0)) mode = number
  }
  return mode
}

const isValue = (cell = ''): boolean => isNumber(cell.trim()) || isDate(cell.trim())

const isYear = (cell: string): boolean => /^(19|20)\d\d$/.test(cell.trim())
const isComment = ({ cells }: SampleRow): boolean => /^(#|\/\/) /.test(cells[0] ?? '')

/** Whether one of the row's words has mostly numbers or dates below it. */
function isAboveValueColumn(rows: readonly SampleRow[], index: number): boolean {
  const below = rows.slice(index + 1, index + 21)
  return (rows[index]?.cells ?? []).some(
    (cell, column) =>
      cell !== '' &&
      !isValue(cell) &&
      below.filter(({ cells }) => isValue(cells[column])).length > below.length / 2,
  )
}

function findHeaderIndex(rows: readonly SampleRow[]): number {
  const comments = rows.findIndex((row) => !isComment(row))
  // `# sku,quantity` is a header, whatever the next row has.
  const isProse = comments > 1 || rows[0]?.cells.slice(1).every((cell) => cell.startsWith(' '))
  if (
    comments > 0 &&
    isProse &&
    !rows[comments]?.cells.some(isValue) &&
    isAboveValueColumn(rows, comments)
  )
    return comments + findHeaderIndex(rows.slice(comments))
  const [first] = rows
  const widths = rows.map(({ cells }) => cells.length)
  // Notes above the table can outnumber its rows, and are then set off by an empty line.
  const lastPart = rows.slice(0, titleRowsMax).findLastIndex(({ isSetOff }) => isSetOff)
  const isTable = lastPart > 0 && rows.length - lastPart > 1
  const width = Math.max(modeOf(widths), isTable ? modeOf(widths.slice(lastPart)) : 0)
  if (first === undefined || width < 2) return 0
  const table = rows.filter(({ cells }) => cells.length === width)
  const filled = modeOf(table.map((row) => row.filled))
  const isFull = (row: SampleRow) =>
    row.cells.length === width && row.filled >= filled - (row.cells[0] === '' ? 1 : 0)
  const isRemark = isComment(first) && first.cells.length !== width
  if (!isRemark && first.filled >= filled && !first.cells.some(isValue)) return 0

  for (const [index, row] of rows.slice(0, titleRowsMax).entries()) {
    if (index === 0 || !isFull(row)) continue
    const above = rows.slice(0, index)
    const isWords = !row.cells.some(isValue)
    const isAboveValues = isAboveValueColumn(rows, index)
    const isTitle = above.every((line) => line.filled === 1 && line.cells[0] !== '')
    if (above.some(isFull)) {
      // `Exported,2026-03-01` above a table of two columns.
      const isNote = ({ cells }: SampleRow) => /:$/.test(cells[0] ?? '') || isDate(cells[1] ?? '')
      if (row.isSetOff && isWords && isAboveValues && above.some(isNote)) return index
      continue
    }
    if (row.isSetOff && (isWords || (isTitle && (width > 2 || first.cells.length === 1))))
      return index
    if (isWords && isAboveValues) return index
    if (isTitle && first.cells.length > 2 && row.cells.filter(isValue).every(isYear)) return index
  }
  return 0
}

function chooseTable(path: string, tables: readonly Table[]): Table {
  const plain = tables[0] as Table
  const [best, second] = tables
    .filter(({ width, fitting, rows }) => width > 1 && (fitting > 1 || rows.length === 1))
    .sort((one, other) => other.fitting - one.fitting || other.width - one.width)
  if (best === undefined)
    return tables.find(({ width }) => width > 1) ?? requireNoTitle(path, tables)
  if (best.fitting !== second?.fitting) return best
  // `Price, EUR;Weight, kg` above decimal commas.
  const hasUnits = best.rows[0]?.cells.slice(1).every((cell) => cell.startsWith(' '))
  if (best === plain && hasUnits && best.width === second.width + 1) return second
  if (best.width !== second.width) return best
  const [one, other] = [best, second].map(({ delimiter }) => JSON.stringify(delimiter))
  if (best === plain && best.rows.length === 1) return best
  throw new SchemaMismatchError(
    `${path}:${best.rows[0]?.line}: the separator can be ${one} or ${other}; set the option delimiter`,
  )
}

/** The first line has one field. That is a file of one column, unless it reads like a title above a table. */
function requireNoTitle(path: string, tables: readonly Table[]): Table {
  const plain = tables[0] as Table
  for (const { delimiter, rows } of tables.slice(1)) {
    const [first, second, ...rest] = rows
    const width = second?.cells.length ?? 0
    if (width < 2 || rest.length === 0 || !/\s/.test(first?.cells[0] ?? '')) continue
    if (rest.some(({ cells }) => cells.length !== width)) continue
    throw new SchemaMismatchError(
      `${path}:${first?.line} can be a title above a table with the separator ${JSON.stringify(delimiter)}, or the header of one column; set headerLine: ${second?.line} or delimiter: ','`,
    )
  }
  return plain
}
