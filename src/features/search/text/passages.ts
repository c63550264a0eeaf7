/**
 * What the formats of analysis share: passages in a document, and phrases in a query.
 */
import type { IndexedWords } from './types.ts'

/** Phones type curly quotes. After a digit a quote means inches, and inside a Hebrew word it marks an acronym. */
const quoted = /(?<![\p{N}\p{sc=Hebrew}])["“”„＂]([^"“”„＂]*)["“”＂]/gu

export const distinct = (words: readonly string[]): string[] => [...new Set(words)]

export interface Spellings {
  readonly first: readonly string[]
  readonly second: readonly string[]
}

/** Returns the quoted parts that have several words, each in its spellings. */
export function phrasesOf(
  text: string,
  spell: (text: string) => Spellings,
): { phrases?: readonly (readonly string[])[] } {
  const phrases = Array.from(text.matchAll(quoted), ([, inside = '']) => spell(inside))
    .filter((phrase) => phrase.first.length > 1)
    .map((phrase) => distinct([phrase.first.join(' '), phrase.second.join(' ')]))
  return phrases.length > 0 ? { phrases } : {}
}

export function joinPassages(
  passages: readonly (readonly string[])[],
  variants: readonly string[],
): IndexedWords {
  const words: string[] = []
  const breaks: number[] = []
  for (const passage of passages) {
    if (words.length > 0 && passage.length > 0) breaks.push(words.length)
    for (const word of passage) words.push(word)
  }
  const indexed = breaks.length > 0 ? { words, breaks } : { words }
  return variants.length > 0 ? { ...indexed, variants } : indexed
}
