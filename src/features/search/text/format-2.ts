/**
 * The analysis of new indexes. Passages hold the smallest words, so that a phrase does not depend on how they were joined.
 *
 *   written      passage       further words
 *   Wi-Fi        wi fi         wifi
 *   128GB        128 gb        128gb
 *   1.5m         1ʹ5 m         1ʹ5m
 *   绿茶叶        绿 茶 叶       绿茶, 茶叶
 *   running      run           runningʼ, so that the prefix `runni` finds it
 *
 * A passage is a sequence of words in which a phrase can match. A compound is a unit of text such as `Wi-Fi`, and its atoms are its
 * smallest words. An atom can have a `first` and a `second` spelling (`speller.ts`). Where a text has none of the latter, `second`
 * is the very same array as `first`. What this produces is stored, so a change needs a new format.
 */

import { parseQuery } from './format-2-query.ts'
import { distinct, joinPassages, phrasesOf, type Spellings } from './passages.ts'
import { cached, type Speller } from './speller.ts'
import type { IndexedWords, Span, TextAnalysis, WeightedText } from './types.ts'
import {
  characterEnd,
  charactersOf,
  eachUnit,
  joinAtoms,
  joinedForms,
  splitCompound,
} from './units.ts'

/** Ends an unstemmed word. Folding removes this letter, so no stem has it. */
const unstemmedMark = '\u02bc'

interface SpelledCompound extends Spellings {
  readonly further: readonly string[]
}

interface SpelledText extends SpelledCompound {
  /** No phrase has one, so they can share a passage. */
  readonly pairs: readonly string[]
}

/** Returns the word's first spelling, and then the others under which it is stored. */
function storedWords(speller: Speller, written: string): string[] {
  const first = speller.first(written)
  const folded = speller.folded(written)
  if (first === folded && written === folded) return [first]
  const stems = distinct([first, speller.second(written)])
  const isFound = (start: string): boolean =>
    stems.some((stem) => stem.startsWith(start)) || stems.includes(speller.first(start))
  // If some prefix of the written word would not find any of its stems, the unstemmed word is stored too.
  for (let end = folded.length; end > 0 && !first.startsWith(folded.slice(0, end)); end -= 1) {
    if (!isFound(folded.slice(0, end)))
      return [...stems, [...folded].slice(0, 63).join('') + unstemmedMark]
  }
  return stems
}

function spellCompound(speller: Speller, compound: string): SpelledCompound {
  // The common case of one plain word. Turkish has its own lower case of `I`.
  if (/^[a-z]+$/i.test(compound) && speller.language !== 'turkish') {
    const [word = '', ...further] = storedWords(speller, compound.toLowerCase())
    const first = [word]
    return { first, second: first, further }
  }
  const split = splitCompound(compound)
  const atoms = split
    .flat()
    .map(({ written }) => written)
    .filter((written) => speller.first(written) !== '')
  const first = atoms.map(speller.first)
  const second = atoms.map((written) => speller.second(written) || speller.first(written))
  const forms = [...atoms, ...joinedForms(compound, split).map(joinAtoms)]
  const further = distinct(forms.flatMap((written) => storedWords(speller, written))).filter(
    (word) => word !== '' && !first.includes(word),
  )
  return { first, second: first.join() === second.join() ? first : second, further }
}

export function createFormat2(speller: Speller): TextAnalysis {
  const compoundOf = cached((written) => spellCompound(speller, written))
  const characterOf = cached(speller.folded)

  function spell(text: string): SpelledText {
    const first: string[] = []
    const further: string[] = []
    const pairs: string[] = []
    let second: string[] | undefined
    eachUnit(text, (written, _, isCjk) => {
      if (isCjk) {
        let previous = ''
        for (const piece of charactersOf(written)) {
          const character = characterOf(piece.written)
          if (character === '') continue
          first.push(character)
          second?.push(character)
          if (previous !== '') pairs.push(previous + character)
          previous = character
        }
        return
      }
      const spelled = compoundOf(written)
      if (spelled.second !== spelled.first) second ??= [...first]
      for (const word of spelled.first) first.push(word)
      second?.push(...spelled.second)
      for (const word of spelled.further) further.push(word)
    })
    return { first, second: second ?? first, further, pairs }
  }

  function index(texts: readonly WeightedText[]): IndexedWords {
    const passages: (readonly string[])[] = []
    const variants: string[] = []
    for (const { text, weight } of texts) {
      const { first, second, further, pairs } = spell(text)
      for (let count = 0; count < weight; count += 1) {
        passages.push(first, pairs)
        for (const word of further) passages.push([word])
      }
      if (second !== first && second.length > 1) variants.push(second.join(' '))
    }
    return joinPassages(passages, variants)
  }

  return {
    index,
    parse: (text, options) => ({
      ...parseQuery(speller, text, options),
      ...phrasesOf(text, spell),
    }),
    locate: (text, isWanted) => locate(speller, characterOf, text, isWanted),
  }
}

function locate(
  speller: Speller,
  fold: (character: string) => string,
  text: string,
  isWanted: (word: string) => boolean,
): Span[] {
  const spans: Span[] = []
  function markCharacters(run: string, offset: number): void {
    let previous: string | undefined
    let previousStart = 0
    for (let start = 0; start < run.length;) {
      const end = characterEnd(run, start)
      const character = fold(run.slice(start, end))
      if (isWanted(character)) spans.push([offset + start, offset + end])
      if (previous !== undefined && isWanted(previous + character))
        spans.push([offset + previousStart, offset + end])
      previous = character
      previousStart = start
      start = end
    }
  }
  function markCompound(compound: string, offset: number): void {
    const split = splitCompound(compound, offset)
    for (const form of [...split.flat().map((atom) => [atom]), ...joinedForms(compound, split)]) {
      const head = form[0]
      const last = form.at(-1)
      if (head && last && storedWords(speller, joinAtoms(form)).some(isWanted))
        spans.push([head.start, last.start + last.written.length])
    }
  }
  eachUnit(text, (written, start, isCjk) => (isCjk ? markCharacters : markCompound)(written, start))
  return spans.sort(([one], [other]) => one - other)
}
