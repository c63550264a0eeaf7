/**
 * The spellings under which one word is stored. What comes out is a format.
 */
import { lazyModule } from '../../../core/runtime/lazy-module.ts'
import { wordLengthMax } from '../analyzer.ts'
import { foldWord } from './folding.ts'
import type { SearchLanguage } from './languages.ts'

/** Each function returns an empty text for a word of which folding leaves nothing. */
export interface Speller {
  readonly language: SearchLanguage | undefined
  /** Without case, width and accents. */
  folded(written: string): string
  /** The stem, folded. */
  first(written: string): string
  /** The stem of the folded word, since stemmers rely on accents that people do not type. */
  second(written: string): string
}

const loadStemmers = lazyModule(() => import('./stemmers.ts'))
const cachedMax = 50_000

export const isAscii = (text: string): boolean => !/[\u0080-\uffff]/.test(text)

export const truncate = (word: string): string =>
  word.length <= wordLengthMax ? word : [...word].slice(0, wordLengthMax).join('')

const fold = (word: string): string => (isAscii(word) ? word.toLowerCase() : foldWord(word))
const folded = (written: string): string => truncate(fold(written))

/** Most words of a text have occurred before. The cache is emptied when it is full. */
export function cached<Value>(compute: (word: string) => Value): (word: string) => Value {
  const values = new Map<string, Value>()
  return (word) => {
    let value = values.get(word)
    if (value !== undefined) return value
    if (word.length > wordLengthMax) return compute(word)
    if (values.size >= cachedMax) values.clear()
    // A match of a regular expression can keep the whole of its text in memory.
    const copy = word.length < 13 ? word : [...word].join('')
    value = compute(copy)
    values.set(copy, value)
    return value
  }
}

export async function loadSpeller(language: SearchLanguage | undefined): Promise<Speller> {
  if (language === undefined) return { language, folded, first: folded, second: folded }
  const stemmer = (await loadStemmers()).stemmers[language]
  const stem = (word: string): string => truncate(fold(stemmer(word)) || fold(word))
  // In Turkish, the lower case of I is ı.
  const isTurkish = language === 'turkish'
  const lowerCase = (word: string): string =>
    word
      .replace(/\p{DI}/gu, '')
      .normalize('NFKC')
      .toLocaleLowerCase(isTurkish ? 'tr' : 'en')
  const second = (written: string): string => stem(folded(written))
  const first = (written: string): string =>
    isAscii(written) && !isTurkish ? second(written) : stem(truncate(lowerCase(written)))
  return { language, folded, first, second }
}
