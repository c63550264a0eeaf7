/**
 * Basic analyzer: cuts text into words. Case, width and the accents of Latin and Greek letters make no difference. Scripts
 * without spaces are cut by the dictionary of `Intl.Segmenter`. Logs use it as it is, and so did the search indexes of 0.2.
 *
 * What comes out is stored, so it is a format.
 */

/** Longer words are truncated. */
export const wordLengthMax = 64
/** Bounded, because the segmenter's cost grows with the square of its input. */
const runs = /[\p{L}\p{N}][\p{L}\p{N}\p{M}]{0,999}/gu
const unspaced =
  /[\p{sc=Han}\p{sc=Hiragana}\p{sc=Katakana}\p{sc=Thai}\p{sc=Lao}\p{sc=Khmer}\p{sc=Myanmar}]/u
let segmenter: Intl.Segmenter | undefined

function normalizeWord(word: string): string {
  if (/^\w+$/.test(word)) return word.slice(0, wordLengthMax).toLowerCase()
  const folded = word
    .normalize('NFKD')
    .toLowerCase()
    .replace(/([\p{sc=Latin}\p{sc=Greek}])\p{M}+|[^\p{L}\p{N}\p{M}]/gu, '$1')
    .replaceAll('ß', 'ss')
    .normalize('NFC')
  return [...folded].slice(0, wordLengthMax).join('')
}

export function eachWord(
  text: string,
  visit: (written: string, start: number) => void,
  pattern: RegExp = runs,
): void {
  for (const { 0: run, index: start } of text.matchAll(pattern)) {
    if (unspaced.test(run)) {
      segmenter ??= new Intl.Segmenter('zh', { granularity: 'word' })
      for (const { segment, index } of segmenter.segment(run)) visit(segment, start + index)
    } else visit(run, start)
  }
}

/** A fast path for ASCII, which needs no normalization. Returns `undefined` for other text, or if a word must be truncated. */
function asciiWords(text: string): string[] | undefined {
  if (/[\u0080-\uffff]/.test(text)) return undefined
  const words = text.toLowerCase().match(/[a-z\d]+/g) ?? []
  return words.some((word) => word.length > wordLengthMax) ? undefined : words
}

export function tokenize(text: string): string[] {
  const plain = asciiWords(text)
  if (plain !== undefined) return plain
  const words: string[] = []
  eachWord(text, (written) => words.push(normalizeWord(written)))
  return words.filter((word) => word !== '')
}
