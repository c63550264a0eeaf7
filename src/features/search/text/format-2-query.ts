/**
 * From the text of a search to conditions on the words of format 2, whose terms `format-2.ts` explains. Nothing here is
 * stored.
 *
 * Each typed word becomes one condition, which may offer choices, and a document must meet all of them. In a prefix
 * search the last word is "open": it also matches any word that begins with it.
 */
import type { TextCondition } from '../../../core/ports/search/search-store.ts'
import { allOf, anyOf, termsOf } from '../../../core/ports/search/text-conditions.ts'
import { endsInsideNumber, separatorMark } from './numbers.ts'
import { distinct } from './passages.ts'
import type { Speller } from './speller.ts'
import type { ParsedText, ParseOptions } from './types.ts'
import {
  charactersOf,
  dictionaryWords,
  eachUnit,
  joinAtoms,
  joinedForms,
  type Piece,
  splitCompound,
} from './units.ts'

interface TypedWord {
  readonly condition: TextCondition
  /** Further words that raise the score. */
  readonly related: readonly string[]
}

/** A term can occur three times in a query, and OpenSearch allows 1,024 clauses. */
const termsMax = 320

export function parseQuery(speller: Speller, text: string, options: ParseOptions): ParsedText {
  const typed = new Map<string, TypedWord>()
  let count = 0
  let termCount = 0
  const [openEnd, wildcard] = endsInsideNumber(text)
    ? [text.length - 1, `${separatorMark}*`]
    : [text.length, '*']
  eachUnit(text, (written, start, isCjk) => {
    const ending = options.isPrefix && start + written.length === openEnd ? wildcard : undefined
    const words = isCjk ? cjkWords(speller, written) : compoundWords(speller, written, ending)
    for (const word of words) {
      const key = JSON.stringify(word.condition)
      if (typed.has(key)) continue
      termCount += termsOf(word.condition).length + word.related.length
      count += 1
      if (count <= options.countMax && termCount <= termsMax) typed.set(key, word)
    }
  })
  if (termCount > termsMax) count = Number.POSITIVE_INFINITY
  if (typed.size === 0) return { words: [], optionalWords: [], count }
  const whole = allOf([...typed.values()].map(({ condition }) => condition))
  const parts = typeof whole === 'object' && 'all' in whole ? whole.all : [whole]
  // Plain words are required as they are. The words inside choices are listed as optional, so that they count for the
  // score.
  const words = parts.filter((part) => typeof part === 'string')
  const choices = parts.filter((part) => typeof part !== 'string')
  const optionalWords = distinct([
    ...choices.flatMap(termsOf).flatMap((term) => term.split(' ')),
    ...[...typed.values()].flatMap(({ related }) => related),
  ]).filter((word) => !words.includes(word))
  const parsed = { words, optionalWords, count }
  return choices.length > 0 ? { ...parsed, text: allOf(choices) } : parsed
}

const pairsOf = (characters: readonly string[]): string[] =>
  characters.slice(1).map((character, at) => characters[at] + character)

/** A document must have each word of the dictionary, but anywhere: 连衣裙女 finds 女装连衣裙, and 上海 does not find 海上. */
function cjkWords(speller: Speller, run: string): TypedWord[] {
  let previous: string[] = []
  const folded = charactersOf(run).map(({ written }) => speller.folded(written))
  return dictionaryWords(folded.join('')).map(({ written }) => {
    const characters = charactersOf(written).map((character) => character.written)
    const related = [...characters, ...pairsOf([...previous.slice(-1), ...characters])]
    previous = characters
    return { condition: allOf(characters.length > 1 ? pairsOf(characters) : characters), related }
  })
}

/**
 * `wi-fi` finds `wifi` and `wi fi`. `128gb` finds `128 gb` only if the two are adjacent.
 * @param ending turns the last word into a prefix.
 */
function compoundWords(speller: Speller, compound: string, ending?: string): TypedWord[] {
  const isPrefix = ending !== undefined
  const spellings = (written: string): string[] =>
    distinct([speller.first(written), speller.second(written)]).filter((word) => word !== '')
  const wordOf = (written: string, isOpen: boolean): TextCondition =>
    anyOf([...spellings(written), ...(isOpen ? [`${speller.folded(written)}${ending}`] : [])])
  function partOf(atoms: readonly Piece[], isOpen: boolean): TextCondition {
    const whole = wordOf(joinAtoms(atoms), isOpen)
    if (atoms.length === 1) return whole
    const isLast = (at: number): boolean => at === atoms.length - 1
    const apart = isOpen
      ? allOf(atoms.map(({ written }, at) => wordOf(written, isLast(at))))
      : atoms.map(({ written }) => speller.first(written)).join(' ')
    return anyOf([whole, apart])
  }
  const split = splitCompound(compound)
    .map((atoms) => atoms.filter(({ written }) => speller.first(written) !== ''))
    .filter(({ length }) => length > 0)
  if (split.length === 0) return []
  const apart = allOf(split.map((atoms, at) => partOf(atoms, isPrefix && at === split.length - 1)))
  const whole = split.flat()
  const isJoined = split.length > 1 && joinedForms(compound, split)[0]?.length === whole.length
  const condition = isJoined ? anyOf([apart, wordOf(joinAtoms(whole), isPrefix)]) : apart
  return [{ condition, related: [] }]
}
