/**
 * Text analysis of an index: from a text to the words that are stored and searched. What is stored is a format.
 */
import type { IndexedDocument } from '../../../ports/search/search-store.ts'
import type { WordConditions } from '../../../ports/search/text-conditions.ts'
import { createFormat1 } from './format-1.ts'
import { createFormat2 } from './format-2.ts'
import type { SearchLanguage } from './languages.ts'
import { loadSpeller } from './speller.ts'

export type IndexedWords = Pick<IndexedDocument, 'words' | 'breaks' | 'variants'>

export interface WeightedText {
  readonly text: string
  /** Each word counts as this many. */
  readonly weight: number
}

export interface ParsedText extends WordConditions {
  /** They count toward the score, besides `words`. */
  readonly optionalWords: readonly string[]
  /** How many words the text has, as a person would count them. */
  readonly count: number
}

export interface ParseOptions {
  /** The last word also matches the words that begin with it, unless something follows it. */
  readonly isPrefix: boolean
  /** Later words may be ignored. */
  readonly countMax: number
}

export type Span = readonly [start: number, end: number]

export interface TextAnalysis {
  index(texts: readonly WeightedText[]): IndexedWords
  /** People type the text, so none is a syntax error. */
  parse(text: string, options: ParseOptions): ParsedText
  /** Returns where a text has the wanted words, in ascending order of the start. Spans may overlap. */
  locate(text: string, isWanted: (word: string) => boolean): Span[]
}

export async function loadAnalysis(
  format: 1 | 2,
  language: SearchLanguage | undefined,
): Promise<TextAnalysis> {
  return (format === 1 ? createFormat1 : createFormat2)(await loadSpeller(language))
}
