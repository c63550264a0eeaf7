/**
 * Decides which row of a CSV file is the header. A first row that fits the table is the header. Lines are left out as a title
 * only on evidence, and a file that can be read in two ways is an error that names the option.
 */
import { SchemaMismatchError } from '../../../../core/errors/errors.ts'
import { usualMissing } from '../types/column-types.ts'
import { isDate } from '../types/dates.ts'
import { isNumber } from '../types/numbers.ts'

export interface SampleRow {
  readonly cells: readonly string[]
  readonly filled: number
  readonly line: number
  readonly lastLine: number
  /** Whether the line above is empty or a comment. */
  readonly isSetOff: boolean
}

export interface HeaderChoice {
  readonly index: number
  /** A later row that can be the header as well. */
  readonly rival?: SampleRow
}

const titleRowsMax = 50
/** How many rows of words can be notes, if only their place suggests it. */
const noteRowsMax = 10
/** How many rows below a possible header are compared with it. */
const comparedRowsMax = 20

const isValue = (cell = ''): boolean => isNumber(cell.trim()) || isDate(cell.trim())
const isYear = (cell = ''): boolean => /^(19|20)\d\d$/.test(cell.trim())
const isMissing = (cell = ''): boolean => usualMissing.test(cell.trim())
const isWords = ({ cells }: SampleRow): boolean => !cells.some(isValue)
const hasOnlyFirstCell = ({ cells, filled }: SampleRow): boolean => filled === 1 && cells[0] !== ''
/** Several words. Chinese and Japanese have no spaces between them. */
const isPhrase = ({ cells }: SampleRow): boolean =>
  /\S\s+\S|[\p{sc=Han}\p{sc=Hiragana}\p{sc=Katakana}]{4}/u.test(cells[0] ?? '')
/** As programs name columns, and as people write no title. */
const isIdentifier = ({ cells }: SampleRow): boolean => /^[a-z_]\w*$/.test(cells[0] ?? '')
/** `Exported by:,Ann` or `Exported,2026-03-01`. */
const isNote = ({ cells }: SampleRow): boolean =>
  /[:：]$/.test(cells[0] ?? '') || isDate(cells[1] ?? '')
const isPadded = ({ cells }: SampleRow): boolean => cells[1]?.startsWith(' ') === true
const canBeNames = ({ cells }: SampleRow): boolean =>
  cells.length > 1 && !cells.some((cell) => isMissing(cell) || /[\d@]/.test(cell))
const repeats = (row: SampleRow, header: SampleRow): boolean =>
  row.cells.every((cell, at) => cell.trim() === header.cells[at]?.trim())

export const isComment = ({ cells }: SampleRow): boolean => /^(#|\/\/) /.test(cells[0] ?? '')

/** The cells of a column that are not missing. */
const cellsOf = (rows: readonly SampleRow[], column: number): string[] =>
  rows
    .slice(0, comparedRowsMax)
    .map(({ cells }) => cells[column]?.trim() ?? '')
    .filter((cell) => !isMissing(cell))

/**
 * Whether the row differs from the rows below it as a header does: it has a word above values, or years above amounts.
 * @param share how many cells of that column must be values.
 */
function namesColumns(
  row: SampleRow,
  rest: readonly SampleRow[],
  share: 'all' | 'most' = 'all',
): boolean {
  const below = rest.filter(({ cells }) => cells[0] !== row.cells[0] || cells[1] !== row.cells[1])
  const values = row.cells.filter(isValue)
  if (values.length === 1 || !values.every(isYear)) return false
  return row.cells.some((cell, column) => {
    const cells = cellsOf(below, column)
    const needed = share === 'all' ? cells.length : Math.floor(cells.length / 2) + 1
    if (isMissing(cell) || cells.filter(isValue).length < Math.max(1, needed)) return false
    return !isYear(cell) || !cells.some(isYear)
  })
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

/** How many comments stand above a header. */
function countComments(rows: readonly SampleRow[]): number {
  const count = rows.findIndex((row) => !isComment(row))
  const next = rows[count]
  if (count < 1 || next === undefined) return 0
  // `# sku,quantity` is a header, whatever the next row has.
  const isProse = count > 1 || rows[0]?.cells.slice(1).every((cell) => cell.startsWith(' '))
  return isProse && namesColumns(next, rows.slice(count + 1), 'most') ? count : 0
}

function tableWidth(rows: readonly SampleRow[]): number {
  const widths = rows.map(({ cells }) => cells.length)
  // Notes above the table can outnumber its rows, and are then set off by an empty line.
  const lastPart = rows.slice(0, titleRowsMax).findLastIndex(({ isSetOff }) => isSetOff)
  const isTable = lastPart > 0 && rows.length - lastPart > 1
  return Math.max(modeOf(widths), isTable ? modeOf(widths.slice(lastPart)) : 0)
}

export function findHeader(rows: readonly SampleRow[]): HeaderChoice {
  const comments = countComments(rows)
  if (comments > 0) {
    const choice = findHeader(rows.slice(comments))
    return { ...choice, index: comments + choice.index }
  }
  const [first] = rows
  const width = tableWidth(rows)
  if (first === undefined || width < 2) return { index: 0 }
  const table = rows.filter(({ cells }) => cells.length === width)
  const filled = modeOf(table.map((row) => row.filled))
  const isRemark = isComment(first) && first.cells.length !== width
  if (!isRemark && first.filled >= filled && isWords(first)) return judgeFirstRowOfWords(rows)

  const isFull = (row: SampleRow) =>
    row.cells.length === width && row.filled >= filled - (row.cells[0] === '' ? 1 : 0)
  if (isFull(first)) return findBelowNotes(rows)
  const index = rows.slice(0, titleRowsMax).findIndex(isFull)
  return index < 0 ? { index: 0 } : judgeFirstFullRow(rows, index)
}

/** A full first row of words is the header, unless it can be a note such as `Report,Sales` above another header. */
function judgeFirstRowOfWords(rows: readonly SampleRow[]): HeaderChoice {
  // Between the rows of a file with doubled line ends, an empty line means nothing.
  const isDoubled = rows.slice(1).every(({ isSetOff }) => isSetOff)
  const choice = isDoubled ? { index: 0 } : findBelowNotes(rows)
  const first = rows[0] as SampleRow
  if (choice.index > 0 || choice.rival !== undefined || isIdentifier(first)) return choice
  const rival = rows
    .slice(0, noteRowsMax)
    .find((row, at) => at > 0 && canBeNames(row) && !repeats(row, first) && beginsTable(rows, at))
  return rival === undefined ? choice : { index: 0, rival }
}

/** Whether the form of the file changes at this row, as it does between notes and a table. */
function beginsTable(rows: readonly SampleRow[], index: number): boolean {
  const above = rows.slice(0, index)
  const [row, ...below] = rows.slice(index) as [SampleRow, ...SampleRow[]]
  if (below.length === 0) return false
  // `Customers, by city` has the spaces of a sentence, and the table has none.
  if (above.every(isPadded) && ![row, ...below].some(isPadded)) return true
  // A note is a name and a value.
  if (above.some(({ filled }) => filled > 2)) return false
  if (row.isSetOff && !below.some(({ isSetOff }) => isSetOff)) return true
  return index > 1 && below.length > 1 && above.every(isWords) && namesColumns(row, below)
}

/** Notes can be as full as the rows of a table of two columns. The header then follows an empty line. */
function findBelowNotes(rows: readonly SampleRow[]): HeaderChoice {
  const first = rows[0] as SampleRow
  const index = rows
    .slice(0, titleRowsMax)
    .findIndex(
      (row, at) => row.isSetOff && !repeats(row, first) && namesColumns(row, rows.slice(at + 1)),
    )
  const rival = rows[index]
  if (rival === undefined) return { index: 0 }
  const notes = rows.slice(0, index).filter((row) => row.filled > 1)
  return notes.length > 0 && notes.every(isNote) ? { index } : { index: 0, rival }
}

/** The rows above `index` have gaps. They are a title, or a header with unnamed columns and its first records. */
function judgeFirstFullRow(rows: readonly SampleRow[], index: number): HeaderChoice {
  const above = rows.slice(0, index)
  const [row, ...below] = rows.slice(index) as [SampleRow, ...SampleRow[]]
  const first = above[0] as SampleRow
  const fitsTable = first.cells.length === row.cells.length && !isComment(first)
  if (namesColumns(row, below, fitsTable && !isPhrase(first) ? 'all' : 'most')) {
    return fitsTable && isIdentifier(first) ? { index: 0, rival: row } : { index }
  }
  const belowNotes = findBelowNotes(rows)
  if (belowNotes.index > 0) return belowNotes
  // Between the rows of a file with doubled line ends, an empty line means nothing.
  const isSetOff = row.isSetOff && below[0]?.isSetOff !== true
  if (!fitsTable) {
    const isTitle = above.every(hasOnlyFirstCell)
    // Otherwise the first row is the header, and the rows fail because they do not fit it.
    return { index: row.isSetOff && (isWords(row) || isTitle) ? index : 0 }
  }
  if (isSetOff && isWords(row) && (isPhrase(first) || isNote(first))) return { index }
  const mayBeTitle = isSetOff || (hasOnlyFirstCell(first) && (isWords(row) || isPhrase(first)))
  return mayBeTitle ? { index: 0, rival: row } : { index: 0 }
}

/**
 * @param missing the option of that name.
 * @throws {SchemaMismatchError} the header is uncertain.
 */
export function requireCertainHeader(
  path: string,
  header: SampleRow,
  rival: SampleRow | undefined,
  data: readonly SampleRow[],
  missing: readonly string[] = [],
): void {
  const { line } = header
  if (rival !== undefined) {
    throw new SchemaMismatchError(
      `${path}:${line} can be the header, or a title above the header in line ${rival.line}; set headerLine: ${line} or headerLine: ${rival.line}`,
    )
  }
  if (looksLikeData(header, data)) {
    throw new SchemaMismatchError(
      `${path}:${line} looks like data; name the columns in the option header, or set headerLine to the line that names them`,
    )
  }
  const [next, ...below] = data
  if (next === undefined || !looksLikeHeader(next, header, below, missing)) return
  throw new SchemaMismatchError(
    `${path}:${next.line} has words above numbers or dates, as a second header or a row of units has; set headerLine: ${line} if it is a record, or else headerLine: ${next.line} and, to rename the columns, header`,
  )
}

/** A repeated header is left out later, and a cell such as `about 12` makes a record a bad one. */
function looksLikeHeader(
  row: SampleRow,
  header: SampleRow,
  below: readonly SampleRow[],
  missing: readonly string[],
): boolean {
  const isRecord = row.cells.some((cell) => /\d/.test(cell) || missing.includes(cell.trim()))
  const isComparable = below.length > 1 && row.cells.length > 1
  return isComparable && !repeats(row, header) && !isRecord && namesColumns(row, below)
}

/** Whether the header has a date above dates, or a number above numbers. A date or a year can name a column of amounts. */
function looksLikeData({ cells }: SampleRow, data: readonly SampleRow[]): boolean {
  const isDateText = (cell: string) => /\D/.test(cell) && isDate(cell)
  // A table with labels in its first column has an empty corner, and pandas numbers the columns that have no name.
  const hasCorner = cells[0] === '' && data.length > 0 && data.every((row) => row.cells[0] !== '')
  const isNumbered = cells.length > 1 && cells.every((cell, column) => cell === String(column))
  return cells.some((padded, column) => {
    const cell = padded.trim()
    const below = cellsOf(data, column)
    if (isDateText(cell)) return below.length > 0 && below.every(isDateText)
    if (!isNumber(cell) || hasCorner || isNumbered) return false
    if (isYear(cell)) return below.length > 0 && below.every(isYear)
    return below.filter(isNumber).length >= below.length / 2
  })
}
