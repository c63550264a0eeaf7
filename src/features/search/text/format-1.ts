/**
 * The analysis of indexes that 0.2 to 0.5 created. Each text has two spellings. A document is indexed under both, and a query
 * matches by either. Without a language, the second is that of 0.2, so that its documents are found.
 */
import { allOf, anyOf } from '../../../core/ports/search/text-conditions.ts'
import { eachWord, tokenize } from '../analyzer.ts'
import { distinct, joinPassages, phrasesOf, type Spellings } from './passages.ts'
import { cached, isAscii, type Speller } from './speller.ts'
import type { IndexedWords, ParsedText, Span, TextAnalysis } from './types.ts'

/** Soft hyphens, joiners and direction marks do not end a word. The zero-width space does. */
const runs = /[\p{L}\p{N}](?:[\p{L}\p{N}\p{M}]|(?!\u200b)\p{Cf}){0,999}/gu

function tokenizeWith(text: string, spell: (written: string) => string): string[] {
  const words: string[] = []
  eachWord(text, (written) => words.push(spell(written)), runs)
  return words.filter((word) => word !== '')
}

export function createFormat1(speller: Speller): TextAnalysis {
  const { language } = speller
  const firstOf = cached(speller.first)
  const secondOf = cached(speller.second)
  function spell(text: string): Spellings {
    const second = language === undefined ? tokenize(text) : tokenizeWith(text, secondOf)
    const isPlain = language !== 'turkish' && isAscii(text)
    return { first: isPlain ? second : tokenizeWith(text, firstOf), second }
  }
  const spellWord = cached(spell)
  return {
    index: (texts) =>
      indexedWords(
        texts.map(({ text }) => spell(text)),
        language !== undefined,
      ),
    parse(text, { isPrefix, countMax }) {
      let last = ''
      if (isPrefix)
        eachWord(text, (word, at) => (last = at + word.length === text.length ? word : ''), runs)
      const parsed = parseSpellings(spell(text), speller.folded(last), countMax)
      return { ...parsed, ...phrasesOf(text, spell) }
    },
    locate(text, isWanted) {
      const spans: Span[] = []
      function mark(written: string, start: number): void {
        const { first, second } = spellWord(written)
        if (first.some(isWanted) || second.some(isWanted))
          spans.push([start, start + written.length])
      }
      eachWord(text, mark, runs)
      return spans
    },
  }
}

/** Each text is a passage. So is each word that only the second spelling has. */
function indexedWords(spelled: readonly Spellings[], isStemmed: boolean): IndexedWords {
  const passages = spelled.map(({ first }) => first)
  const differing = spelled
    .filter(({ first, second }) => first !== second && first.join() !== second.join())
    .map(({ second }) => second)
  if (differing.length > 0) {
    const seen = new Set(passages.flat())
    for (const word of new Set(differing.flat())) if (!seen.has(word)) passages.push([word])
  }
  // Without stemming, texts with equal second spellings have equal first ones, so phrases need no variants.
  const variants = differing
    .filter(({ length }) => isStemmed && length > 1)
    .map((second) => second.join(' '))
  return joinPassages(passages, variants)
}

function parseSpellings({ first, second }: Spellings, start: string, countMax: number): ParsedText {
  const otherWords = distinct(second).slice(0, countMax)
  const words = first.length > 0 ? distinct(first).slice(0, countMax) : otherWords
  const count = words.length
  const hasOther = otherWords.length > 0 && otherWords.join() !== words.join()
  if (start === '' || count === countMax)
    return { words, ...(hasOther && { otherWords }), optionalWords: [], count }
  const prefix = `${start}*`
  const spellings = [first, second]
    .filter(({ length }) => length > 0)
    .map((spelling) => allOf([...spelling.slice(0, -1), anyOf([...spelling.slice(-1), prefix])]))
  const optionalWords = distinct([...words, ...otherWords, prefix])
  return { words: [], text: anyOf(spellings), optionalWords, count }
}
