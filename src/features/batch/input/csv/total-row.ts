/**
 * The row of totals that spreadsheets put below the data. Counted as a record it doubles every sum, but `Total` is also the
 * name of a company, so the label alone is not enough.
 */
import { usualMissing } from '../types/column-types.ts'
import { isNumber, normalizeNumber } from '../types/numbers.ts'
import { filledCount, type Layout } from './layout.ts'

type Cells = readonly string[]

const labels = new Set(
  [
    'total,totals,grand total,grand totals,overall total,overall totals,sum,grand sum,overall sum',
    'summe,gesamt,gesamtsumme,gesamtergebnis,ergebnis,insgesamt,totaal,eindtotaal',
    'somme,total général,total general,total geral,suma,soma,totale,totale complessivo',
    'totalt,summa,totalsumma,i alt,yhteensä,razem,ogółem,celkem,spolu,összesen,ukupno,toplam,genel toplam',
    'итого,итог,общий итог,всего,разом,σύνολο,合计,总计,總計,合計,総計,합계,총합계',
  ].flatMap((line) => line.split(',')),
)

/** A hash of the first two letters in any case, which rules out most cells without a copy. */
const hashPrefix = (text: string): number =>
  ((text.charCodeAt(0) & 31) << 5) | (text.charCodeAt(1) & 31)
const starts = new Uint8Array(1_024)
for (const label of labels) starts[hashPrefix(label)] = 1

/** Returns whether the first non-empty cell is such a label. It runs for every row. */
export function hasTotalLabel(fields: Cells, count: number): boolean {
  let index = 0
  while (index < count - 1 && fields[index] === '') index += 1
  const cell = fields[index] as string
  if (cell.charCodeAt(0) < 128 && starts[hashPrefix(cell)] === 0) return false
  return index < count - 1 && labels.has(cell.trim().replace(/\s?:$/, '').toLowerCase())
}

const withoutUnit = (cell = ''): string =>
  cell.replace(/^[A-Z]{3} | [A-Z]{3}$|\s?[\p{Sc}%]\s?/gu, '').trim()

/**
 * What a cell of the last row is to the column above it. A `rank` continues 1, 2, 3, so it is a sum only by chance. A number
 * is `smaller` if one cell above exceeds it.
 */
type Relation = 'sum' | 'mean' | 'rank' | 'larger' | 'smaller' | 'text' | 'gap' | 'empty'

/**
 * Decides whether the labelled last row of a file is a total. It is skipped only if every cell agrees, and kept only if none
 * points to a total.
 * @param isWhole whether the layout holds all rows of the file.
 */
export function classifyLastRow(
  cells: Cells,
  { rows, header }: Layout,
  isWhole: boolean,
): 'skip' | 'keep' | 'unclear' {
  const table = rows.filter((row) => row.length === cells.length && row[0] !== header[0])
  const above = table.slice(0, isWhole ? lastFullIndex(table) : undefined)
  if (above.length === 0) return 'keep'
  const labelAt = cells.findIndex((cell) => cell !== '')
  const relations = cells.flatMap((cell, index) => {
    const column = above.map((row) => withoutUnit(row[index]))
    return index === labelAt ? [] : [relationOf(withoutUnit(cell), column, isWhole)]
  })
  const has = (...kinds: Relation[]) => relations.some((relation) => kinds.includes(relation))
  const isUnanimous = has('sum') && !has('rank', 'larger', 'smaller', 'text')
  // The sum of one row is that row, and the sum of a large file is known only in part.
  const needsGap = above.length === 1 || !isWhole
  if (isUnanimous && (has('gap') || !needsGap)) return 'skip'
  if (has('sum', 'gap')) return 'unclear'
  // The rows above may hold subtotals, or a filter may have hidden some.
  return has('larger') && !has('smaller', 'text', 'rank') ? 'unclear' : 'keep'
}

/** The labelled row, which only notes follow. */
const lastFullIndex = (table: readonly Cells[]): number =>
  table.findLastIndex((row) => filledCount(row) > 1 || hasTotalLabel(row, row.length))

function relationOf(cell: string, column: Cells, isWhole: boolean): Relation {
  if (usualMissing.test(cell)) return column.some((one) => usualMissing.test(one)) ? 'empty' : 'gap'
  // `12 kg` and `=SUM(B2:B9)` can be totals.
  if (!isNumber(cell)) return /^=|^\d[\d.,]* \S+$/.test(cell) ? 'larger' : 'text'
  const isRank = column.length > 1 && [...column, cell].every((one, at) => one === String(at + 1))
  if (isRank) return 'rank'
  const relations = (['.', ','] as const).flatMap((decimal) => {
    const total = normalizeNumber(cell, decimal)
    const plain = column.filter(isNumber).map((one) => normalizeNumber(one, decimal))
    if (total === undefined || plain.includes(undefined)) return []
    return [compare(total, plain.map(Number), isWhole)]
  })
  const order = ['sum', 'mean', 'larger', 'smaller', 'empty'] as const
  return order.find((relation) => relations.includes(relation)) ?? 'larger'
}

function compare(text: string, numbers: readonly number[], isWhole: boolean): Relation {
  const total = Number(text)
  const sum = numbers.reduce((all, number) => all + number, 0)
  if (total === 0 && numbers.every((number) => number === 0)) return 'empty'
  // A spreadsheet adds the exact values and saves the rounded ones.
  const digits = text.split('.')[1]?.length ?? 0
  const rounding = (numbers.length + 1) / 2 / 10 ** digits
  const tolerance = Math.min(rounding, Math.abs(sum) * (digits === 0 ? 1e-4 : 0.02))
  if (Math.abs(sum - total) <= tolerance + 1e-9) return 'sum'
  // One record hardly exceeds all those of the sample together.
  if (!isWhole && sum !== 0 && total / sum > 1) return 'sum'
  // A record continues a constant column, such as a year, as well as a mean does.
  const varies = numbers.some((number) => number !== total)
  if (varies && Math.abs(sum / numbers.length - total) <= 1 / 10 ** digits / 2) return 'mean'
  const isExceeded = numbers.every((one) => one >= 0) && numbers.some((one) => one > total)
  return isExceeded ? 'smaller' : 'larger'
}
