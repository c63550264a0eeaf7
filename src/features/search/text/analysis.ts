/**
 * Text analysis of an index: from a text to the words that are stored and searched. What is stored is a format.
 */
import { createFormat1 } from './format-1.ts'
import { createFormat2 } from './format-2.ts'
import type { SearchLanguage } from './languages.ts'
import { withNumbers } from './numbers.ts'
import { loadSpeller } from './speller.ts'
import type { TextAnalysis } from './types.ts'

export async function loadAnalysis(
  format: 1 | 2,
  language: SearchLanguage | undefined,
): Promise<TextAnalysis> {
  const speller = await loadSpeller(language)
  return format === 1 ? createFormat1(speller) : createFormat2(withNumbers(speller))
}
