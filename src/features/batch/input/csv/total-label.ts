/**
 * Recognizes the label of a row of totals, in the languages and spellings that spreadsheets have.
 */
import { usualMissing } from '../types/column-types.ts'
import { isNumber } from '../types/numbers.ts'

export interface TotalLabel {
  readonly column: number
  /** The label has other words, so it can be a name: `Total sales`, but also `Total Energies`. */
  readonly mayBeName: boolean
  /** Unlike `Total`, nothing is named `Subtotal` or `合计`. */
  readonly isNeverName: boolean
}

const spacedWords = [
  'total,totals,grand total,grand totals,overall total,overall totals,subtotal,sub total,sum,grand sum,overall sum',
  'summe,gesamt,gesamtsumme,gesamtergebnis,ergebnis,insgesamt,totaal,eindtotaal',
  'somme,total général,total general,total geral,suma,soma,totale,totale complessivo',
  'totalt,summa,totalsumma,i alt,yhteensä,razem,ogółem,celkem,spolu,összesen,ukupno,toplam,genel toplam',
  'итого,итог,общий итог,всего,разом,σύνολο,합계,총합계',
].flatMap((line) => line.split(','))
/** Chinese and Japanese have no spaces between words. */
const unspacedWords = [
  '合计,总计,总合计,小计,共计,累计,汇总,总和,总数,总额,总金额',
  '合計,總計,總合計,小計,共計,累計,匯總,總和,總數,總額,總金額,総計,総合計',
].flatMap((line) => line.split(','))

const withoutSpaces = (text: string): string => text.replaceAll(' ', '')
const wholeLabels = new Set([...spacedWords, ...unspacedWords].map(withoutSpaces))

const neverNames = /^(?:subtotal|grandtotals?|[总總総]?[合小总總総][计計])$/

/** Matches every label, also in full-width letters, and is much faster than finding one. */
const hint = new RegExp(
  [...wholeLabels]
    .filter((word, _, all) => !all.some((other) => other !== word && word.includes(other)))
    .map((word) => [...word].join('[\\s._-]{0,8}'))
    .concat('[Ａ-ｚ]')
    .join('|'),
  'i',
)
const labelLengthMax = 100
const isDigit = (code: number): boolean => code >= 48 && code <= 57

/** A quick test for each row, of the first cells that may have text. */
export function mayHaveLabel(cells: readonly string[], count: number): boolean {
  for (let column = 0, texts = 0; column < count - 1 && texts < 2; column++) {
    const cell = cells[column] as string
    if (cell.length < 2) continue
    if (isDigit(cell.charCodeAt(0)) && isDigit(cell.charCodeAt(cell.length - 1))) continue
    if (cell.length <= labelLengthMax && hint.test(cell)) return true
    texts += 1
  }
  return false
}

/** A unit in brackets or a year does not make a name of a label: `Total (EUR)`, `2026年合计`. */
const qualifiers = /(?<=\S\s?)\([^()]{0,40}\)|(?<=^|\s)(19|20)\d\d(年度?|\b)/g

export const isText = (cell: string): boolean => !usualMissing.test(cell.trim()) && !isNumber(cell)

/** Finds the label in the first cell that has text. That of a subtotal may also follow the name of its group. */
export function findTotalLabel(cells: readonly string[]): TotalLabel | undefined {
  const column = cells.findIndex(isText)
  if (column < 0) return undefined
  const label = labelAt(cells, column)
  if (label !== undefined) return label
  const next = labelAt(cells, column + 1)
  return next?.isNeverName ? next : undefined
}

function labelAt(cells: readonly string[], column: number): TotalLabel | undefined {
  if (column >= cells.length - 1) return undefined
  const text = (cells[column] as string)
    .normalize('NFKC')
    .toLowerCase()
    .replace(qualifiers, ' ')
    .replace(/[^\p{L}\p{N}]+/gu, ' ')
    .trim()
  const joined = withoutSpaces(text)
  if (wholeLabels.has(joined))
    return { column, mayBeName: false, isNeverName: neverNames.test(joined) }
  const hasWord =
    spacedWords.some((word) => text.startsWith(`${word} `) || text.endsWith(` ${word}`)) ||
    unspacedWords.some((word) => joined.startsWith(word) || joined.endsWith(word))
  return hasWord ? { column, mayBeName: true, isNeverName: false } : undefined
}
