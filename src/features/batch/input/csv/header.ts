/**
 * Decides which row of a CSV file is the header. Exports often begin with comments, a title (`Sales report`) or notes
 * (`Exported by:,Ann`), and a wrong choice would silently drop records or misname columns. So rows are skipped only on
 * evidence, and a file that can be read in two ways is an error that names the option `headerLine`.
 *
 * `findHeader` skips leading comments, and then decides by the first row. A row is "full" if it has the width of the
 * table and as many filled cells as most of its rows. A "value" is a number or a date.
 *
 * 1. The first row has no values and no gaps: it is the header, unless it can be a note (`judgeFirstRowOfWords`).
 * 2. It is full, but has a value: it is the header, unless notes end at an empty line (`findBelowNotes`).
 * 3. It is not full: it is a title, or a header with unnamed columns (`judgeFirstFullRow`).
 *
 * The strongest evidence for a header is `namesColumns`: a word above a column of values. `requireCertainHeader` then
 * checks the choice against the data below it.
 *
 * | the file begins with (`/` ends a line)          | result                            |
 * | ----------------------------------------------- | --------------------------------- |
 * | `sku,units / a,1 / b,2`                         | the first row                     |
 * | `Sales report / sku,units / a,1 / b,2`          | the second row                    |
 * | `Exported by:,Ann / / sku,units / a,1 / b,2`    | the row after the empty line      |
 * | `Report,Sales / / sku,units / a,1 / b,2`        | an error: either could be meant   |
 */
import { SchemaMismatchError } from '../../../../core/errors/errors.ts'
import { usualMissing } from '../types/column-types.ts'
import { isDate } from '../types/dates.ts'
import { isNumber } from '../types/numbers.ts'

export interface SampleRow {
  readonly cells: readonly string[]
  /** The number of cells that are not blank. */
  readonly filled: number
  readonly line: number
  readonly lastLine: number
  /** Whether the line above is empty or a comment. */
  readonly followsBlank: boolean
}

export interface HeaderChoice {
  /** The position of the header among the rows. */
  readonly index: number
  /** A later row that could be the header as well. If there is one, the user must choose. */
  readonly alternative?: SampleRow
}

/** The header is looked for among this many rows. */
const titleRowsMax = 50
/** How many rows of words can be notes, if only their place suggests it. */
const noteRowsMax = 10
/** How many rows below a possible header are compared with it. */
const comparedRowsMax = 20

const firstRow: HeaderChoice = { index: 0 }
const firstRowOr = (alternative: SampleRow): HeaderChoice => ({ index: 0, alternative })

const isValue = (cell = ''): boolean => isNumber(cell.trim()) || isDate(cell.trim())
const isYear = (cell = ''): boolean => /^(19|20)\d\d$/.test(cell.trim())
const isMissing = (cell = ''): boolean => usualMissing.test(cell.trim())
const isWords = ({ cells }: SampleRow): boolean => !cells.some(isValue)
const hasOnlyFirstCell = ({ cells, filled }: SampleRow): boolean => filled === 1 && cells[0] !== ''
/** Whether the first cell has several words, as a title does. Chinese and Japanese have no spaces between words. */
const isPhrase = ({ cells }: SampleRow): boolean =>
  /\S\s+\S|[\p{sc=Han}\p{sc=Hiragana}\p{sc=Katakana}]{4}/u.test(cells[0] ?? '')
/** Whether the first cell is like `order_id`. Programs name columns so, but people do not write titles so. */
const isIdentifier = ({ cells }: SampleRow): boolean => /^[a-z_]\w*$/.test(cells[0] ?? '')
/** `Exported by:,Ann` or `Exported,2026-03-01`. */
const isNote = ({ cells }: SampleRow): boolean =>
  /[:：]$/.test(cells[0] ?? '') || isDate(cells[1] ?? '')
/** Whether a space follows the first separator, as it follows a comma in a sentence. */
const isPadded = ({ cells }: SampleRow): boolean => cells[1]?.startsWith(' ') === true
/** Whether all cells could be column names: none is missing, or has a digit or the `@` of an address. */
const canBeNames = ({ cells }: SampleRow): boolean =>
  cells.length > 1 && !cells.some((cell) => isMissing(cell) || /[\d@]/.test(cell))
const repeats = (row: SampleRow, header: SampleRow): boolean =>
  row.cells.every((cell, at) => cell.trim() === header.cells[at]?.trim())

/** In a file with doubled line ends, every row follows an empty line, which is then no evidence. */
const hasDoubledLineEnds = (rows: readonly SampleRow[]): boolean =>
  rows.slice(1).every(({ followsBlank }) => followsBlank)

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
  // Some exports repeat the header on every page, and those rows are not data.
  const below = rest.filter(({ cells }) => cells[0] !== row.cells[0] || cells[1] !== row.cells[1])
  // The only values that a header may have are several years, as in `region,2025,2026`.
  const values = row.cells.filter(isValue)
  if (values.length === 1 || !values.every(isYear)) return false
  return row.cells.some((cell, column) => {
    const cells = cellsOf(below, column)
    const needed = share === 'all' ? cells.length : Math.floor(cells.length / 2) + 1
    const isAboveValues = cells.filter(isValue).length >= Math.max(1, needed)
    if (isMissing(cell) || !isAboveValues) return false
    // A year above other years is data.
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

/** The number of columns of the table: the most frequent length of a row. */
function tableWidth(rows: readonly SampleRow[]): number {
  const widths = rows.map(({ cells }) => cells.length)
  // Notes above the table can outnumber its rows, and are then set off by an empty line.
  const lastPart = rows.slice(0, titleRowsMax).findLastIndex(({ followsBlank }) => followsBlank)
  const isTable = lastPart > 0 && rows.length - lastPart > 1
  return Math.max(modeOf(widths), isTable ? modeOf(widths.slice(lastPart)) : 0)
}

/** @param rows the first rows of the file, without empty lines. */
export function findHeader(rows: readonly SampleRow[]): HeaderChoice {
  const comments = countComments(rows)
  if (comments > 0) {
    const choice = findHeader(rows.slice(comments))
    return { ...choice, index: comments + choice.index }
  }
  const [first] = rows
  const width = tableWidth(rows)
  if (first === undefined || width < 2) return firstRow
  const table = rows.filter(({ cells }) => cells.length === width)
  const usuallyFilled = modeOf(table.map((row) => row.filled))
  const isRemark = isComment(first) && first.cells.length !== width
  const hasGaps = first.filled < usuallyFilled
  if (!isRemark && !hasGaps && isWords(first)) return judgeFirstRowOfWords(rows)

  // The header of a table with row labels has an empty first cell.
  function isFull({ cells, filled }: SampleRow): boolean {
    const emptyCorners = cells[0] === '' ? 1 : 0
    return cells.length === width && filled + emptyCorners >= usuallyFilled
  }
  if (isFull(first)) return findBelowNotes(rows)
  const index = rows.slice(0, titleRowsMax).findIndex(isFull)
  return index < 0 ? firstRow : judgeFirstFullRow(rows, index)
}

/** A full first row of words is the header, unless it can be a note such as `Report,Sales` above another header. */
function judgeFirstRowOfWords(rows: readonly SampleRow[]): HeaderChoice {
  const choice = hasDoubledLineEnds(rows) ? firstRow : findBelowNotes(rows)
  const first = rows[0] as SampleRow
  const hasFoundLaterHeader = choice.index > 0 || choice.alternative !== undefined
  if (hasFoundLaterHeader || isIdentifier(first)) return choice
  // A table of words gives no evidence by its values. A later row at which the form changes is enough to ask the user.
  const alternative = rows
    .slice(0, noteRowsMax)
    .find((row, at) => at > 0 && canBeNames(row) && !repeats(row, first) && beginsTable(rows, at))
  return alternative === undefined ? choice : firstRowOr(alternative)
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
  if (row.followsBlank && !below.some(({ followsBlank }) => followsBlank)) return true
  // Without an empty line, it takes several notes above the row and several records below it.
  const hasEnoughRows = index > 1 && below.length > 1
  return hasEnoughRows && above.every(isWords) && namesColumns(row, below)
}

/** Notes can be as full as the rows of a table of two columns. The header then follows an empty line. */
function findBelowNotes(rows: readonly SampleRow[]): HeaderChoice {
  const first = rows[0] as SampleRow
  const index = rows
    .slice(0, titleRowsMax)
    .findIndex(
      (row, at) =>
        row.followsBlank && !repeats(row, first) && namesColumns(row, rows.slice(at + 1)),
    )
  const alternative = rows[index]
  if (alternative === undefined) return firstRow
  const notes = rows.slice(0, index).filter((row) => row.filled > 1)
  // Rows are skipped only if each one with several cells is plainly a note. Otherwise they may be a first table.
  return notes.length > 0 && notes.every(isNote) ? { index } : firstRowOr(alternative)
}

/**
 * Decides between the first row, which has gaps, and the first full row at `index`. The rows above the full one are either a
 * title, or a header with unnamed columns and its first records.
 */
function judgeFirstFullRow(rows: readonly SampleRow[], index: number): HeaderChoice {
  const above = rows.slice(0, index)
  const [row, ...below] = rows.slice(index) as [SampleRow, ...SampleRow[]]
  const first = above[0] as SampleRow
  const fullRow = { index }
  const undecided = firstRowOr(row)

  // The more the first row looks like a header, the more evidence the full row needs.
  const firstFitsTable = first.cells.length === row.cells.length && !isComment(first)
  const share = firstFitsTable && !isPhrase(first) ? 'all' : 'most'
  if (namesColumns(row, below, share))
    return firstFitsTable && isIdentifier(first) ? undecided : fullRow
  const belowNotes = findBelowNotes(rows)
  if (belowNotes.index > 0) return belowNotes

  // The values give no evidence, so only the shape of the file is left.
  if (!firstFitsTable) {
    const followsTitle = row.followsBlank && (isWords(row) || above.every(hasOnlyFirstCell))
    // If the first row is taken, the records fail because they do not fit it, so nothing is misread.
    return followsTitle ? fullRow : firstRow
  }
  // An empty line counts only if the next row does not follow one too, as with doubled line ends.
  const isSeparated = row.followsBlank && below[0]?.followsBlank !== true
  const firstIsProse = isPhrase(first) || isNote(first)
  if (isSeparated && isWords(row) && firstIsProse) return fullRow
  // Something speaks against the first row, but not enough to skip it.
  const firstMayBeTitle = hasOnlyFirstCell(first) && (isWords(row) || isPhrase(first))
  return isSeparated || firstMayBeTitle ? undecided : firstRow
}

/**
 * Refuses a header that has an alternative, that looks like data, or that is followed by a second header.
 * @param missing the user's spellings of a missing value.
 * @throws {SchemaMismatchError}
 */
export function requireCertainHeader(
  path: string,
  header: SampleRow,
  alternative: SampleRow | undefined,
  data: readonly SampleRow[],
  missing: readonly string[] = [],
): void {
  const { line } = header
  if (alternative !== undefined) {
    throw new SchemaMismatchError(
      `${path}:${line} can be the header, or a title above the header in line ${alternative.line}; set headerLine: ${line} or headerLine: ${alternative.line}`,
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

/**
 * Whether the first row of the data is a second header, such as a row of units. A mere repetition of the header does
 * not count, because the reader skips it. Nor does a row with a digit (`about 12`), which is reported as a bad record.
 */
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
