/**
 * What a phrase of `SearchConditions` means, for the code that checks one outside an engine.
 */
import type { IndexedDocument, SearchConditions } from './search-store.ts'

/** Returns the passages of a document, each with its words joined by spaces. */
export function passagesOf(
  document: Pick<IndexedDocument, 'words' | 'breaks' | 'variants'>,
): string[] {
  const { words, breaks = [], variants = [] } = document
  const starts = words.length > 0 ? [0, ...breaks] : []
  return starts.map((start, at) => words.slice(start, breaks[at]).join(' ')).concat(variants)
}

export function hasPhrases(
  passages: readonly string[],
  { phrases = [] }: Pick<SearchConditions, 'phrases'>,
): boolean {
  return phrases.every((spellings) =>
    spellings.some((phrase) => passages.some((passage) => ` ${passage} `.includes(` ${phrase} `))),
  )
}
