/**
 * Recognizes the label of a row of totals, in the languages and spellings that spreadsheets have.
 */
import { usualMissing } from '../types/column-types.ts'
import { isNumber } from '../types/numbers.ts'

export interface TotalLabel {
  readonly column: number
  /** The label has other words, so it can be a name: `Total sales`, but also `Total Energies`. */
  readonly mayBeName: boolean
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

/** A unit in brackets or a year does not make a name of a label: `Total (EUR)`, `2026年合计`. */
const qualifiers = /(?<=\S\s?)\([^()]{0,40}\)|(?<=^|\s)(19|20)\d\d(年度?|\b)/g

/** Finds the label in the first cell that has text. */
export function findTotalLabel(cells: readonly string[]): TotalLabel | undefined {
  const column = cells.findIndex((cell) => !usualMissing.test(cell.trim()) && !isNumber(cell))
  if (column < 0 || column === cells.length - 1) return undefined
  const text = (cells[column] as string)
    .normalize('NFKC')
    .toLowerCase()
    .replace(qualifiers, ' ')
    .replace(/[^\p{L}\p{N}]+/gu, ' ')
    .trim()
  const joined = withoutSpaces(text)
  if (wholeLabels.has(joined)) return { column, mayBeName: false }
  const hasWord =
    spacedWords.some((word) => text.startsWith(`${word} `) || text.endsWith(` ${word}`)) ||
    unspacedWords.some((word) => joined.startsWith(word) || joined.endsWith(word))
  return hasWord ? { column, mayBeName: true } : undefined
}
