/**
 * Marks the words of a search in the text of a hit.
 */
import { isPrefix } from '../../../core/ports/search/text-conditions.ts'
import type { TextAnalysis } from './types.ts'

/** A piece of a field. The pieces in their order are the whole field; none is escaped for HTML. */
export interface HighlightPart {
  readonly text: string
  readonly isMatch: boolean
}

/** @param terms words, prefixes and phrases. */
export function highlightMatches(
  analysis: TextAnalysis,
  text: string,
  terms: readonly string[],
): HighlightPart[] {
  const words = new Set(terms.flatMap((term) => term.split(' ')))
  const starts = terms.filter(isPrefix).map((term) => term.slice(0, -1))
  const isWanted = (word: string): boolean =>
    words.has(word) || starts.some((start) => word.startsWith(start))
  const merged: [start: number, end: number][] = []
  for (const [start, end] of analysis.locate(text, isWanted)) {
    const last = merged.at(-1)
    if (last !== undefined && start <= last[1]) last[1] = Math.max(last[1], end)
    else merged.push([start, end])
  }
  const parts = merged.flatMap(([start, end], at) => [
    { text: text.slice(merged[at - 1]?.[1] ?? 0, start), isMatch: false },
    { text: text.slice(start, end), isMatch: true },
  ])
  parts.push({ text: text.slice(merged.at(-1)?.[1] ?? 0), isMatch: false })
  return parts.filter((part) => part.text !== '')
}
