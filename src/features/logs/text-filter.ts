/**
 * The text of a search: which hashed words narrow the chunks, and the exact test of a line.
 *
 * A phrase is a part of the text without spaces, or in quotes. Its words must be adjacent. Scripts without spaces, such as
 * Chinese, match as substrings, and do not use the index: it has the words of a dictionary, which depend on their context.
 */
import { tokenize } from '../search/analyzer.ts'
import { unescapeJson, wordLengthMax } from './terms.ts'

export interface TextFilter {
  /** Every matching line has these in the index. */
  readonly words: readonly string[]
  /** `undefined` if every line matches. */
  readonly matches: ((raw: string) => boolean) | undefined
}

const unspacedScripts = String.raw`[\p{scx=Han}\p{scx=Hiragana}\p{scx=Katakana}\p{sc=Thai}\p{sc=Lao}\p{sc=Khmer}\p{sc=Myanmar}]`
const letter = String.raw`[\p{L}\p{N}\p{M}]`
const separator = String.raw`[^\p{L}\p{N}\p{M}]`
const spaced = `(?:(?!${unspacedScripts})${letter})`
const unspaced = `(?:(?=${unspacedScripts})${letter})`
const tokens = new RegExp(`(${spaced}+)|${unspaced}+`, 'gu')
const unspacedRuns = new RegExp(`${unspaced}+`, 'gu')
const phrases = /["“]([^"“”]*)["”](?!\S)|\S+/g
const nonAscii = /[\u0080-\uffff]/

/** Removes the differences of case, width and accents, as the analyzer does, but keeps what is between the words. */
function fold(text: string): string {
  if (!nonAscii.test(text)) return text.toLowerCase()
  return text.replace(/[\p{L}\p{N}][\p{L}\p{N}\p{M}]*/gu, (run) =>
    nonAscii.test(run)
      ? run
          .normalize('NFKD')
          .toLowerCase()
          .replace(/([\p{sc=Latin}\p{sc=Greek}])\p{M}+|[^\p{L}\p{N}\p{M}]/gu, '$1')
          .replaceAll('ß', 'ss')
          .normalize('NFC')
      : run.toLowerCase(),
  )
}

/** Any separators may stand between two words, so that `status=500` finds `"status":500`. Those within a number are exact. */
function gapSource(phrase: string, before: RegExpExecArray, after: RegExpExecArray): string {
  const gap = phrase.slice(before.index + before[0].length, after.index)
  if (/\d$/.test(before[0]) && /^\d/.test(after[0]) && /^[.:]$/.test(gap)) return `[${gap}]`
  return separator + (before[1] && after[1] ? '+' : '*')
}

/** @returns `undefined` if the phrase has only symbols. */
function phraseTest(phrase: string): ((folded: string) => boolean) | undefined {
  const found = [...phrase.matchAll(tokens)]
  const first = found[0]
  const last = found.at(-1)
  if (first === undefined || last === undefined) return undefined
  const parts = found.map((token, at) => {
    const before = found[at - 1]
    return (before ? gapSource(phrase, before, token) : '') + token[0]
  })
  const start = first[1] ? `(?<!${spaced})` : ''
  const end = last[1] && last[0].length < wordLengthMax ? `(?!${spaced})` : ''
  const expression = new RegExp(start + parts.join('') + end, 'gu')
  return (folded) => {
    expression.lastIndex = folded.indexOf(first[0])
    return expression.lastIndex >= 0 && expression.test(folded)
  }
}

export function textFilter(text: string): TextFilter {
  const parts = [...text.matchAll(phrases)].map(([whole, quoted]) => {
    const phrase = fold(quoted ?? whole)
    return { phrase, test: phraseTest(phrase), isQuoted: quoted !== undefined }
  })
  // Beside words, symbols count only in quotes.
  const hasWords = parts.some(({ test }) => test !== undefined)
  const symbols = parts
    .filter(({ phrase, test, isQuoted }) => phrase !== '' && !test && (isQuoted || !hasWords))
    .map(({ phrase }) => phrase)
  const tests = parts.flatMap(({ test }) => test ?? [])
  const words = [...new Set(tokenize(text.replace(unspacedRuns, ' ')))]
  if (tests.length + symbols.length === 0) return { words, matches: undefined }
  return {
    words,
    matches(raw) {
      const folded = fold(unescapeJson(raw))
      return (
        tests.every((test) => test(folded)) &&
        symbols.every((symbol) => raw.includes(symbol) || folded.includes(symbol))
      )
    },
  }
}
