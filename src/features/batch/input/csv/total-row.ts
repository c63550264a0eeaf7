/**
 * Recognizes the rows of totals that spreadsheets put below the data. Counted as records they double every sum, but
 * `Total` is also the name of a company, so the label (`total-label.ts`) is not enough.
 *
 * Each cell of a labelled row is compared with the column above it (`relationOf`), and the relations together give a
 * verdict (`weigh`): `skip` a total, `keep` a record, or `unclear`, which fails the job and asks for the option
 * `totalRow`. Below the rows `Ann,10` and `Bob,20`, the row `Total,30` is skipped, `Total,5` is kept, and `Total,25`
 * is unclear.
 *
 * The only rows to compare with are those of the sample at the start of the file. Every task has the same sample, so
 * the verdict does not depend on how the file is split.
 */
import { usualMissing } from '../types/column-types.ts'
import { type Decimal, isNumber, normalizeNumber } from '../types/numbers.ts'
import type { Layout } from './layout.ts'
import { findTotalLabel, isText, type TotalLabel } from './total-label.ts'

type Cells = readonly string[]
export type Verdict = 'skip' | 'keep' | 'unclear'

/** Among fewer rows, an ordinary record often exceeds all others together. */
const outweighedRowsMin = 5

/** Removes a currency code, a currency sign or a percent sign. */
const withoutUnit = (cell = ''): string =>
  cell.replace(/^[A-Z]{3} | [A-Z]{3}$|\s?[\p{Sc}%]\s?/gu, '').trim()

/** How a cell of a labelled row relates to the column above it. */
type Relation =
  /** The sum of the column, within rounding. */
  | 'sum'
  | 'mean'
  /** The next number of a column that counts 1, 2, 3. */
  | 'rank'
  /** Likely in a total, but no proof: a formula, more than the sum, or the 3 that is both rank and sum of 1 and 2. */
  | 'suspect'
  /** Any other number that could be a total. */
  | 'larger'
  /** A number that cannot be a total, because a cell above exceeds it and none is negative. */
  | 'smaller'
  | 'text'
  /** Missing in a column that is otherwise filled, which is typical of a total. */
  | 'gap'
  /** No evidence: missing in a column with other gaps, or zero below zeros. */
  | 'empty'

/** The numbers of a column, read with one decimal separator. */
interface Numbers {
  readonly decimal: Decimal
  readonly count: number
  readonly sum: number
  readonly min: number
  readonly max: number
}

interface Column {
  readonly hasGaps: boolean
  /** The next cell, if the column counts 1, 2, 3. */
  readonly nextRank: string | undefined
  /** One for each decimal separator with which all numbers of the column can be read. */
  readonly readings: readonly Numbers[]
}

/** A summary of the rows that a total may add up, so that many labelled rows can be compared with them. */
interface Above {
  readonly count: number
  readonly columns: readonly Column[]
  /** Those of the rows that have the label of a total themselves. */
  readonly labelled: readonly Cells[]
  /** Whether these are all the rows above. In a large file they are only the first ones. */
  readonly isWhole: boolean
}

interface ClassifiedSample {
  /** For each labelled row, by its cells as JSON. */
  readonly verdicts: ReadonlyMap<string, Verdict>
  /** Whether any of them is a total, or may be. */
  readonly hasTotals: boolean
  readonly all: Above
}

/** Only so many labelled rows at the end of the sample are also compared with all rows above, which takes long. */
const grandTotalsMax = 8

/**
 * Returns a function that decides whether a labelled row is a total: of the rows since the last label, or of all above.
 * @param isWhole whether the layout holds all rows of the file.
 */
export function createTotalClassifier(layout: Layout, isWhole: boolean) {
  const samplesByWidth = new Map<number, ClassifiedSample>()

  /** The rows of the sample with this many cells, without repetitions of the header. */
  function sampleOf(width: number): ClassifiedSample {
    let sample = samplesByWidth.get(width)
    if (sample === undefined) {
      const rows = layout.rows.filter((row) => row.length === width && row[0] !== layout.header[0])
      sample = classifySample(rows, isWhole)
      samplesByWidth.set(width, sample)
    }
    return sample
  }

  return (cells: Cells, label: TotalLabel, isLast: boolean): Verdict => {
    const sample = sampleOf(cells.length)
    // The last row of a large file lies beyond the sample, even if an equal row is in it.
    const mayBeInSample = isWhole || !isLast
    const known = mayBeInSample ? sample.verdicts.get(JSON.stringify(cells)) : undefined
    if (known !== undefined) return known
    const verdict = classify(cells, label, sample.all)
    // A row beyond the sample may be a subtotal of rows that are beyond it too.
    const mayBeSubtotal = sample.hasTotals && cells.filter(isText).length === 1
    return verdict === 'keep' && mayBeSubtotal ? 'unclear' : verdict
  }
}

/**
 * Classifies each labelled row of the sample, as a grand total and as a subtotal. The verdicts are keyed by the row's
 * cells, because a task does not know the number of a row. Equal rows with different verdicts are `unclear`.
 */
function classifySample(rows: readonly Cells[], isWhole: boolean): ClassifiedSample {
  const labels = rows.map(findTotalLabel)
  const labelledIndexes = rows.flatMap((_, index) => (labels[index] ? [index] : []))
  const summarize = (from: number, to: number, hasAll = true): Above => {
    const part = rows.slice(from, to)
    const columns = (part[0] ?? []).map((_, at) =>
      toColumn(part.map((row) => withoutUnit(row[at]))),
    )
    const labelled = part.filter((_, index) => labels[from + index])
    return { count: part.length, columns, labelled, isWhole: hasAll }
  }
  const verdicts = new Map<string, Verdict>()
  for (const [number, index] of labelledIndexes.entries()) {
    const cells = rows[index] as Cells
    const label = labels[index] as TotalLabel
    const found: Verdict[] = []
    const mayBeGrandTotal = number >= labelledIndexes.length - grandTotalsMax
    if (mayBeGrandTotal) found.push(classify(cells, label, summarize(0, index)))
    // Among many records with other text, one is the sum of its neighbours by chance.
    const mayBeSubtotal = label.isNeverName || cells.filter(isText).length === 1
    const groupStart = (labelledIndexes[number - 1] ?? -1) + 1
    if (mayBeSubtotal) found.push(classify(cells, label, summarize(groupStart, index)))
    // It is enough that the row is a total in one of the two ways.
    const verdict = (['skip', 'unclear'] as const).find((one) => found.includes(one)) ?? 'keep'
    const key = JSON.stringify(cells)
    const earlier = verdicts.get(key) ?? verdict
    verdicts.set(key, earlier === verdict ? verdict : 'unclear')
  }
  const hasTotals = [...verdicts.values()].some((verdict) => verdict !== 'keep')
  return { verdicts, hasTotals, all: summarize(0, rows.length, isWhole) }
}

function toColumn(cells: Cells): Column {
  const numeric = cells.filter(isNumber)
  const readings = (['.', ','] as const).flatMap((decimal) => {
    const plain = numeric.map((cell) => normalizeNumber(cell, decimal))
    if (plain.includes(undefined)) return []
    const numbers = plain.map(Number)
    const sum = numbers.reduce((all, number) => all + number, 0)
    const min = Math.min(...numbers)
    const max = Math.max(...numbers)
    return [{ decimal, count: numbers.length, sum, min, max }]
  })
  const isRank = cells.length > 1 && cells.every((cell, at) => cell === String(at + 1))
  const hasGaps = cells.some((cell) => usualMissing.test(cell))
  return { hasGaps, nextRank: isRank ? String(cells.length + 1) : undefined, readings }
}

function classify(cells: Cells, label: TotalLabel, above: Above): Verdict {
  const verdict = above.count === 0 ? 'keep' : weigh(cells, label, above)
  // A row named `Subtotal` is never a record. If its numbers do not fit, it may add up other rows than these.
  return verdict === 'keep' && label.isNeverName && cells.some(isNumber) ? 'unclear' : verdict
}

/** A row is skipped only if every cell agrees, and kept only if none points to a total. */
function weigh(cells: Cells, label: TotalLabel, above: Above): Verdict {
  const { count, columns, labelled, isWhole } = above
  const relations = columns.flatMap((column, index) =>
    index === label.column ? [] : [relationOf(withoutUnit(cells[index]), column, isWhole)],
  )
  const has = (...kinds: Relation[]) => relations.some((relation) => kinds.includes(relation))
  const isAllLabelled = labelled.length === count

  if (has('sum')) {
    const isUnanimous = !has('rank', 'suspect', 'larger', 'smaller', 'text')
    // A sum alone is no proof in four cases: the sum of one row is that row, the sum of a large file is known only in
    // part, a record with a name can be a sum by chance, and the rows above may all have such names.
    const needsGap = count === 1 || !isWhole || label.mayBeName || isAllLabelled
    const isProven = isUnanimous && (has('gap') || !needsGap)
    return isProven ? 'skip' : 'unclear'
  }

  // Without a sum the row is never skipped. What is left is whether it is safe to keep.
  if (has('gap')) {
    const isIncompleteRecord = label.mayBeName && has('smaller')
    return isIncompleteRecord ? 'keep' : 'unclear'
  }
  const hasCellOfRecord = has('smaller', 'text', 'rank')
  if (hasCellOfRecord) return 'keep'
  if (!has('larger')) return has('suspect') ? 'unclear' : 'keep'
  // The rows above may hold subtotals, or a filter may have hidden some. But a company can simply be the largest.
  const hasSubtotals =
    !isAllLabelled && labelled.some((row) => row[label.column] !== cells[label.column])
  return label.mayBeName && !hasSubtotals ? 'keep' : 'unclear'
}

function relationOf(cell: string, column: Column, isWhole: boolean): Relation {
  if (usualMissing.test(cell)) return column.hasGaps ? 'empty' : 'gap'
  if (cell.startsWith('=')) return 'suspect'
  // `12 kg` can be a total.
  if (!isNumber(cell)) return /^\d[\d.,]* \S+$/.test(cell) ? 'larger' : 'text'
  if (cell === column.nextRank) return cell === '3' ? 'suspect' : 'rank'
  const relations = column.readings.flatMap((numbers) => {
    const total = normalizeNumber(cell, numbers.decimal)
    return total === undefined ? [] : [compare(total, numbers, isWhole)]
  })
  const order = ['sum', 'mean', 'suspect', 'larger', 'smaller', 'empty'] as const
  // Of the readings with a decimal point and a decimal comma, the one that points most to a total counts.
  return order.find((relation) => relations.includes(relation)) ?? 'larger'
}

/** @param text a number in JavaScript's notation. Its decimal places tell how it was rounded. */
function compare(text: string, { count, sum, min, max }: Numbers, isWhole: boolean): Relation {
  const total = Number(text)
  const varies = min < total || max > total
  if (total === 0 && !varies) return 'empty'
  // A spreadsheet adds the exact values and saves the rounded ones.
  const digits = text.split('.')[1]?.length ?? 0
  const rounding = (count + 1) / 2 / 10 ** digits
  // In a long column that allowance would admit almost any number, so it is also limited to a share of the sum.
  const tolerance = Math.min(rounding, Math.abs(sum) * (digits === 0 ? 1e-4 : 0.02))
  if (Math.abs(sum - total) <= tolerance + 1e-9) return 'sum'
  // One record hardly exceeds all those of the sample together.
  if (!isWhole && sum !== 0 && total / sum > 1) return 'sum'
  if (count >= outweighedRowsMin && sum > 0 && total > sum) return 'suspect'
  // A record continues a constant column, such as a year, as well as a mean does.
  const isRoundedMean = Math.abs(sum / count - total) <= 1 / 10 ** digits / 2
  if (varies && isRoundedMean) return 'mean'
  return min >= 0 && max > total ? 'smaller' : 'larger'
}
