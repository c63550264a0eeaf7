/**
 * Finds the separator and the header of a CSV file in a sample of its first lines.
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

interface Table {
  readonly delimiter: string
  /** The rows from the header on. */
  readonly rows: readonly SampleRow[]
  readonly rival: SampleRow | undefined
  readonly width: number
  /** How many rows have the width of the header. */
  readonly fitting: number
}

const delimiters = [',', ';', '\t', '|']
const rowsMax = 200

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
    const { index, rival }: HeaderChoice =
      options.headerLine || options.header ? { index: 0 } : findHeader(all)
    const rows = all.slice(index)
    const width = rows[0]?.cells.length ?? 0
    const fits = (row: SampleRow, index: number) =>
      row.cells.length >= width &&
      filledCount(row.cells.slice(width)) === 0 &&
      (index === 0 || !isComment(row))
    return { delimiter, rows, rival, width, fitting: rows.filter(fits).length }
  })
  const { delimiter, rows, rival } = chooseTable(path, tables)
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
  if (hasHeader && options.headerLine === undefined)
    requireCertainHeader(path, first, rival, data, options.missing)
  return {
    ...dialect,
    header: options.header ?? first.cells,
    headerLine: first.line,
    headerEnd,
    rows: data.map(({ cells }) => cells).filter((cells) => cells.length > 0),
  }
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
