/**
 * Text analysis of an index: from a text to the words that are stored and searched. This is a format.
 *
 * Each text has two spellings. A document is indexed under both, and a query matches by either.
 *
 *                   first           second
 *   no language     folded          as 0.2 spelled it, so that each release finds what the other wrote
 *   a language      stem, folded    stem of the folded word, since stemmers rely on accents that people do not type
 */
import type { IndexedDocument, SearchConditions } from '../../ports/search/search-store.ts'
import { lazyModule } from '../../runtime/lazy-module.ts'
import { eachWord, tokenize, wordLengthMax } from './analyzer.ts'
import { foldWord } from './folding.ts'
import type { SearchLanguage } from './languages.ts'

/** A piece of a field. The pieces in their order are the whole field; none is escaped for HTML. */
export interface HighlightPart {
  readonly text: string
  readonly isMatch: boolean
}

export interface Spellings {
  readonly first: readonly string[]
  readonly second: readonly string[]
}

export interface TextAnalysis {
  readonly isStemmed: boolean
  spell(text: string): Spellings
}

const loadStemmers = lazyModule(() => import('./stemmers.ts'))

/** Soft hyphens, joiners and direction marks do not end a word. The zero-width space does. */
const runs = /[\p{L}\p{N}](?:[\p{L}\p{N}\p{M}]|(?!\u200b)\p{Cf}){0,999}/gu
const isAscii = (text: string): boolean => !/[\u0080-\uffff]/.test(text)
const cachedStemsMax = 20_000

const truncate = (word: string): string =>
  word.length <= wordLengthMax ? word : [...word].slice(0, wordLengthMax).join('')

function tokenizeWith(text: string, spell: (written: string) => string): string[] {
  const words: string[] = []
  eachWord(text, (written) => words.push(truncate(spell(written))), runs)
  return words.filter((word) => word !== '')
}

/** For a text in ASCII, both spellings are one. */
function createAnalysis(
  isStemmed: boolean,
  firstOf: (text: string) => string[],
  secondOf: (text: string) => string[],
  isPlain = isAscii,
): TextAnalysis {
  return {
    isStemmed,
    spell(text) {
      const second = secondOf(text)
      return { first: isPlain(text) ? second : firstOf(text), second }
    },
  }
}

const fold = (word: string): string => (isAscii(word) ? word.toLowerCase() : foldWord(word))

export async function loadAnalysis(language: SearchLanguage | undefined): Promise<TextAnalysis> {
  if (language === undefined)
    return createAnalysis(false, (text) => tokenizeWith(text, fold), tokenize)
  const stemmer = (await loadStemmers()).stemmers[language]
  const stems = new Map<string, string>()
  function stem(word: string): string {
    const cached = stems.get(word)
    if (cached !== undefined) return cached
    if (stems.size >= cachedStemsMax) stems.clear()
    const stemmed = fold(stemmer(word)) || fold(word)
    stems.set(word, stemmed)
    return stemmed
  }
  // In Turkish, the lower case of I is ı.
  const isTurkish = language === 'turkish'
  const lowerCase = (word: string): string =>
    word
      .replace(/\p{DI}/gu, '')
      .normalize('NFKC')
      .toLocaleLowerCase(isTurkish ? 'tr' : 'en')
  return createAnalysis(
    true,
    (text) => tokenizeWith(text, (written) => stem(truncate(lowerCase(written)))),
    (text) => tokenizeWith(text, (written) => stem(truncate(fold(written)))),
    isTurkish ? () => false : isAscii,
  )
}

/** Each text is a passage. So is each word that only the second spelling has. */
export function indexedWords(
  analysis: TextAnalysis,
  texts: readonly string[],
): Pick<IndexedDocument, 'words' | 'breaks' | 'variants'> {
  const spelled = texts.map(analysis.spell)
  const passages = spelled.map(({ first }) => first).filter(({ length }) => length > 0)
  const differing = spelled
    .filter(({ first, second }) => first !== second && first.join() !== second.join())
    .map(({ second }) => second)
  if (differing.length > 0) {
    const seen = new Set(passages.flat())
    for (const word of new Set(differing.flat())) if (!seen.has(word)) passages.push([word])
  }
  const words: string[] = []
  const breaks: number[] = []
  for (const passage of passages) {
    if (words.length > 0) breaks.push(words.length)
    for (const word of passage) words.push(word)
  }
  // Without stemming, texts with equal second spellings have equal first ones, so phrases need no variants.
  const variants = differing
    .filter(({ length }) => analysis.isStemmed && length > 1)
    .map((second) => second.join(' '))
  const indexed = breaks.length > 0 ? { words, breaks } : { words }
  return variants.length > 0 ? { ...indexed, variants } : indexed
}

export function highlightMatches(
  analysis: TextAnalysis,
  text: string,
  { words, otherWords = [] }: SearchConditions,
): HighlightPart[] {
  const wanted = new Set([...words, ...otherWords])
  const parts: HighlightPart[] = []
  let end = 0
  function mark(written: string, start: number): void {
    const { first, second } = analysis.spell(written)
    if (![...first, ...second].some((word) => wanted.has(word))) return
    parts.push({ text: text.slice(end, start), isMatch: false }, { text: written, isMatch: true })
    end = start + written.length
  }
  eachWord(text, mark, runs)
  parts.push({ text: text.slice(end), isMatch: false })
  return parts.filter((part) => part.text !== '')
}
