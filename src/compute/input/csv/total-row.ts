/**
 * The row of totals that spreadsheets put below the data. Counted as a record it doubles every sum, but `Total` is also the
 * name of a company, so the label alone is not enough.
 */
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

const withoutCurrency = (cell = ''): string =>
  cell.replace(/^[A-Z]{3} | [A-Z]{3}$|\s?\p{Sc}\s?/gu, '').trim()

/**
 * Decides whether the labelled last row of a file is a total.
 * @param isWhole whether the layout holds all rows of the file.
 */
export function classifyLastRow(
  cells: Cells,
  { rows, header }: Layout,
  isWhole: boolean,
): 'skip' | 'keep' | 'unclear' {
  const numeric = [...cells.keys()].filter((index) => isNumber(withoutCurrency(cells[index])))
  if (numeric.length === 0) return 'keep'
  const table = rows.filter((row) => row.length === cells.length && row[0] !== header[0])
  const above = isWhole
    ? table.slice(
        0,
        table.findLastIndex((row) => filledCount(row) > 1),
      )
    : table
  if (above.length === 0) return 'keep'
  const hasGaps = cells.some(
    (cell, index) => cell.trim() === '' && above.every((row) => row[index]?.trim() !== ''),
  )
  if (!isWhole) return hasGaps ? 'skip' : 'unclear'
  if (
    numeric.some((index) =>
      isSum(
        cells[index] ?? '',
        above.map((row) => row[index] ?? ''),
      ),
    )
  )
    return above.length > 1 || hasGaps ? 'skip' : 'unclear'
  return hasGaps ? 'unclear' : 'keep'
}

function isSum(total: string, cells: Cells): boolean {
  return (['.', ','] as const).some((decimal) => {
    const plain = (cell: string) => normalizeNumber(withoutCurrency(cell), decimal) ?? '0'
    const read = (cell: string) => Number(plain(cell))
    const sum = cells.reduce((all, cell) => all + read(cell), 0)
    // A spreadsheet adds the exact values and saves the rounded ones.
    const digits = plain(total).split('.')[1]?.length ?? 0
    const rounding = digits === 0 ? 0 : (cells.length + 1) / 2 / 10 ** digits
    const tolerance = Math.max(Math.abs(sum) * 1e-4, Math.min(rounding, Math.abs(sum) * 0.02))
    return sum !== 0 && Math.abs(sum - read(total)) <= tolerance
  })
}
