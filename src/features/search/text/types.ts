/**
 * What each format of analysis provides.
 */
import type { IndexedDocument } from '../../../core/ports/search/search-store.ts'
import type { WordConditions } from '../../../core/ports/search/text-conditions.ts'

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
