/**
 * Builds and evaluates the conditions on the words of a document.
 */
import type { SearchConditions, TextCondition } from './search-store.ts'

export const isPrefix = (term: string): boolean => term.endsWith('*')
export const isPhrase = (term: string): boolean => term.includes(' ')

function combine(kind: 'all' | 'any', conditions: readonly TextCondition[]): TextCondition {
  const flat = conditions.flatMap((condition) =>
    typeof condition !== 'string' && kind in condition ? partsOf(condition) : [condition],
  )
  const parts = [...new Set(flat)]
  if (parts.length === 1) return parts[0] as TextCondition
  return kind === 'all' ? { all: parts } : { any: parts }
}

export const allOf = (conditions: readonly TextCondition[]): TextCondition =>
  combine('all', conditions)
export const anyOf = (conditions: readonly TextCondition[]): TextCondition =>
  combine('any', conditions)

export const partsOf = (condition: Exclude<TextCondition, string>): readonly TextCondition[] =>
  'all' in condition ? condition.all : condition.any

export function termsOf(condition: TextCondition | undefined): readonly string[] {
  if (typeof condition === 'object') return partsOf(condition).flatMap(termsOf)
  return condition ? [condition] : []
}

export type WordConditions = Pick<SearchConditions, 'words' | 'otherWords' | 'phrases' | 'text'>

/** Returns all conditions on words as one, or `undefined` if there are none. */
export function textConditionOf(conditions: WordConditions): TextCondition | undefined {
  const { words, otherWords, phrases = [], text } = conditions
  const spellings = otherWords ? [words, otherWords] : [words]
  const parts = [
    ...(words.length > 0 ? [anyOf(spellings.map(allOf))] : []),
    ...(text === undefined ? [] : [text]),
    ...phrases.map(anyOf),
  ]
  return parts.length > 0 ? allOf(parts) : undefined
}

export function holds(
  condition: TextCondition | undefined,
  has: (term: string) => boolean,
): boolean {
  if (typeof condition !== 'object') return condition === undefined || has(condition)
  return 'all' in condition
    ? condition.all.every((part) => holds(part, has))
    : condition.any.some((part) => holds(part, has))
}

/** A passage has a term if it contains this text, once it has a space at each end. */
export const substringOf = (term: string): string =>
  isPrefix(term) ? ` ${term.slice(0, -1)}` : ` ${term} `
