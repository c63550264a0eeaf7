/**
 * The row of totals that spreadsheets put below the data. Counted as a record it doubles every sum, but `Total` is also the
 * name of a company, so the label alone is not enough.
 */
import { usualMissing } from '../types/column-types.ts'
import { isNumber, normalizeNumber } from '../types/numbers.ts'
import type { Layout } from './layout.ts'
import { findTotalLabel, type TotalLabel } from './total-label.ts'

type Cells = readonly string[]
export type Verdict = 'skip' | 'keep' | 'unclear'

/** Among fewer rows, an ordinary record often exceeds all others together. */
const outweighedRowsMin = 5

const withoutUnit = (cell = ''): string =>
  cell.replace(/^[A-Z]{3} | [A-Z]{3}$|\s?[\p{Sc}%]\s?/gu, '').trim()

/**
 * What a cell of the last row is to the column above it. A `rank` continues 1, 2, 3. A number is `smaller` if one cell above
 * exceeds it. A `suspect` is likely in a total but proves none: a formula, more than the sum, or a rank that is also the sum.
 */
type Relation =
  | 'sum'
  | 'mean'
  | 'rank'
  | 'suspect'
  | 'larger'
  | 'smaller'
  | 'text'
  | 'gap'
  | 'empty'

/**
 * Decides whether the labelled last row of a file is a total. It is skipped only if every cell agrees, and kept only if none
 * points to a total.
 * @param isWhole whether the layout holds all rows of the file.
 */
export function classifyLastRow(
  cells: Cells,
  label: TotalLabel,
  layout: Layout,
  isWhole: boolean,
): Verdict {
  const above = rowsAbove(cells, layout, isWhole)
  if (above.length === 0) return 'keep'
  const relations = cells.flatMap((cell, index) => {
    const column = above.map((row) => withoutUnit(row[index]))
    return index === label.column ? [] : [relationOf(withoutUnit(cell), column, isWhole)]
  })
  const has = (...kinds: Relation[]) => relations.some((relation) => kinds.includes(relation))
  const labelled = above.filter(findTotalLabel)
  const isAllLabelled = labelled.length === above.length
  const isUnanimous = has('sum') && !has('rank', 'suspect', 'larger', 'smaller', 'text')
  // The sum of one row is that row, the sum of a large file is known only in part, and a record can be a sum by chance.
  const needsGap = above.length === 1 || !isWhole || label.mayBeName || isAllLabelled
  if (isUnanimous && (has('gap') || !needsGap)) return 'skip'
  if (has('sum')) return 'unclear'
  if (has('gap')) return label.mayBeName && has('smaller') ? 'keep' : 'unclear'
  if (has('smaller', 'text', 'rank')) return 'keep'
  if (!has('larger')) return has('suspect') ? 'unclear' : 'keep'
  // The rows above may hold subtotals, or a filter may have hidden some. But a company can simply be the largest.
  const hasSubtotals =
    !isAllLabelled && labelled.some((row) => row[label.column] !== cells[label.column])
  return label.mayBeName && !hasSubtotals ? 'keep' : 'unclear'
}

function rowsAbove(cells: Cells, { rows, header }: Layout, isWhole: boolean): Cells[] {
  const own = rows.findLastIndex((row) => cells.every((cell, index) => cell === row[index]))
  const above = isWhole && own >= 0 ? rows.slice(0, own) : rows
  return above.filter((row) => row.length === cells.length && row[0] !== header[0])
}

function relationOf(cell: string, column: Cells, isWhole: boolean): Relation {
  if (usualMissing.test(cell)) return column.some((one) => usualMissing.test(one)) ? 'empty' : 'gap'
  if (cell.startsWith('=')) return 'suspect'
  // `12 kg` can be a total.
  if (!isNumber(cell)) return /^\d[\d.,]* \S+$/.test(cell) ? 'larger' : 'text'
  const isRank = column.length > 1 && [...column, cell].every((one, at) => one === String(at + 1))
  if (isRank) return cell === '3' ? 'suspect' : 'rank'
  const relations = (['.', ','] as const).flatMap((decimal) => {
    const total = normalizeNumber(cell, decimal)
    const plain = column.filter(isNumber).map((one) => normalizeNumber(one, decimal))
    if (total === undefined || plain.includes(undefined)) return []
    return [compare(total, plain.map(Number), isWhole)]
  })
  const order = ['sum', 'mean', 'suspect', 'larger', 'smaller', 'empty'] as const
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
  if (numbers.length >= outweighedRowsMin && sum > 0 && total > sum) return 'suspect'
  // A record continues a constant column, such as a year, as well as a mean does.
  const varies = numbers.some((number) => number !== total)
  if (varies && Math.abs(sum / numbers.length - total) <= 1 / 10 ** digits / 2) return 'mean'
  const isExceeded = numbers.every((one) => one >= 0) && numbers.some((one) => one > total)
  return isExceeded ? 'smaller' : 'larger'
}
