/**
 * Numbers with separators in format 2. Each is one word, as in Unicode's word boundaries (UAX #29). What comes out is a format.
 *
 *   written      word
 *   2.5, 2,5     2ʹ5
 *   1.10.2       1ʹ10ʹ2
 *   1,000        1000
 *   38,39,40     a list of three words
 */
import type { SearchLanguage } from './languages.ts'
import { type Speller, truncate } from './speller.ts'

/** Stands for a separator, since a stored word has only letters and digits. Folding removes this letter from other words. */
export const separatorMark = '\u02b9'

/** With the full-width point, and the Arabic decimal and thousands separators. A full-width comma ends a clause. */
const separator = '[.,\\uff0e\\u066b\\u066c]'
const runs = new RegExp(`(?<!\\p{Nd})\\p{Nd}+(?:${separator}\\p{Nd}+)+`, 'gu')
const openEnd = new RegExp(`\\p{Nd}${separator}$`, 'u')
const oneNumber = /^(?:[^,]+(?:,\p{Nd}+)?|\p{Nd}{1,3}(?:,\p{Nd}{3})+(?:[.,]\p{Nd}+)?)$/u

const commaGroups = /(?<![\d.,])[1-9]\d{0,2}(?:,\d{3})+(?!\d)/g
const pointOrCommaGroups = /(?<![\d.,])[1-9]\d{0,2}(?:(?:,\d{3})+(?!\d)|(?:\.\d{3})+(?![\d.]))/g
/** These write a thousand as `1.000`. */
const pointGroupingLanguages: readonly (SearchLanguage | undefined)[] = [
  'danish',
  'dutch',
  'german',
  'greek',
  'indonesian',
  'italian',
  'portuguese',
  'romanian',
  'serbian',
  'spanish',
  'turkish',
]

/** Returns a text of the same length, in which a `.` or `,` between two digits is part of a number, and no other separator is. */
export function normalizeSeparators(text: string): string {
  if (!/[,\uff0e\u066b\u066c]/.test(text)) return text
  return text.replace(runs, (written) => {
    const run = written.replace(/[\uff0e\u066b]/g, '.').replaceAll('\u066c', ',')
    return oneNumber.test(run) ? run : run.replaceAll(',', ' ')
  })
}

/** Whether a text ends like `2.`, where more digits may follow. */
export const endsInsideNumber = (text: string): boolean => openEnd.test(text)

/** Adds the words that have separators. `folded` keeps those of thousands too, so that the prefix `1,0` finds `1,000`. */
export function withNumbers(speller: Speller): Speller {
  const { language } = speller
  const groups = pointGroupingLanguages.includes(language) ? pointOrCommaGroups : commaGroups
  const hasSeparator = (word: string): boolean => word.includes('.') || word.includes(',')
  const foldPieces = (word: string): string => word.replace(/[^.,]+/g, speller.folded)
  const marked = (word: string): string => truncate(word.replace(/[.,]/g, separatorMark))
  const spelledBy = (spell: Speller['first']) => (written: string) => {
    if (!hasSeparator(written)) return spell(written)
    const word = foldPieces(written).replace(groups, (number) => number.replace(/\D/g, ''))
    return hasSeparator(word) ? marked(word) : spell(word)
  }
  return {
    language,
    folded: (written) =>
      hasSeparator(written) ? marked(foldPieces(written)) : speller.folded(written),
    first: spelledBy(speller.first),
    second: spelledBy(speller.second),
  }
}
