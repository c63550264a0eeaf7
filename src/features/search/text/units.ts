/**
 * Cuts a text into units for format 2. A unit is a run of Chinese, Japanese or Korean characters, or a compound such as
 * `WH-1000XM5`. A compound has parts between its joiners (`WH`, `1000XM5`), and a part has atoms (`1000`, `XM`, `5`).
 * A number such as `2.5` is one atom.
 */
import { normalizeSeparators } from './numbers.ts'
import { isAscii } from './speller.ts'

const cjk =
  '[\\p{sc=Han}\\p{sc=Hiragana}\\p{sc=Katakana}\\p{sc=Hangul}\\u30fc\\uff70\\uff9e\\uff9f]'
const cjkLetter = `(?=[\\p{L}\\p{N}])${cjk}`
const letter = `(?!${cjk})[\\p{L}\\p{N}]`
/** Soft hyphens, joiners and direction marks do not end a word. The zero-width space does. */
const mark = '(?:\\p{M}|(?!\\u200b)\\p{Cf})'
const part = `${letter}(?:${letter}|${mark}|(?<=\\p{Nd})[.,]\\p{Nd}){0,999}`
const joiner = "[-'._&\\u2010\\u2011\\u2019\\uff0d]"

const units = new RegExp(
  `(${cjkLetter}(?:${cjkLetter}|${mark}){0,9999})|${part}(?:${joiner}${part}){0,99}`,
  'gu',
)
const asciiUnits = /[a-z\d]{1,1000}(?:(?:[-'._&]|(?<=\d),(?=\d))[a-z\d]{1,1000}){0,99}/gi
const parts = new RegExp(part, 'gu')
/** A code such as `A4` or `S24` is one atom, but `v2.5` is two. */
const atoms = new RegExp(`(?:^\\p{L}(?!\\p{N}+[.,]))?\\p{N}(?:[\\p{N}.,]|${mark})*|\\P{N}+`, 'gu')
/** A Hangul syllable can be decomposed, and a half-width kana has its voicing in another character. */
const characters = new RegExp(
  `(?:[\\u1100-\\u115f][\\u1160-\\u11ff]+|.)(?:${mark}|[\\uff9e\\uff9f])*`,
  'gu',
)
const dictionaryScripts = /[\p{sc=Thai}\p{sc=Lao}\p{sc=Khmer}\p{sc=Myanmar}]/u
/** A part with more is a hash or a random id, whose atoms mean nothing. */
const atomsMax = 6
let segmenter: Intl.Segmenter | undefined

export interface Piece {
  readonly written: string
  readonly start: number
}

const piecesOf = (text: string, pattern: RegExp, offset: number): Piece[] =>
  Array.from(text.matchAll(pattern), ({ 0: written, index }) => ({
    written,
    start: offset + index,
  }))

/** The words of a run without spaces, by Node's dictionary. Its cost grows with the square of the length. */
export function dictionaryWords(run: string): Piece[] {
  segmenter ??= new Intl.Segmenter('zh', { granularity: 'word' })
  return Array.from(segmenter.segment(run), ({ segment, index }) => ({
    written: segment,
    start: index,
  }))
}

export function eachUnit(
  original: string,
  visit: (written: string, start: number, isCjk: boolean) => void,
): void {
  const text = normalizeSeparators(original)
  const isPlain = isAscii(text)
  const pattern = isPlain ? asciiUnits : units
  for (let at = 0; ;) {
    pattern.lastIndex = at
    const match = pattern.exec(text)
    if (match === null) return
    const { 0: written, index } = match
    at = index + written.length
    if (isPlain || !dictionaryScripts.test(written)) visit(written, index, match[1] !== undefined)
    else {
      for (const { written: run, start } of piecesOf(written, parts, index))
        for (const word of dictionaryWords(run)) visit(word.written, start + word.start, false)
    }
  }
}

export const charactersOf = (run: string): Piece[] => piecesOf(run, characters, 0)

/** Where the character at `start` of a run ends. Unlike `charactersOf`, it allocates nothing. */
export function characterEnd(run: string, start: number): number {
  characters.lastIndex = start
  characters.test(run)
  const end = characters.lastIndex
  // `matchAll` starts at this index.
  characters.lastIndex = 0
  return end
}

/** Returns the atoms of each part. */
export function splitCompound(compound: string, offset = 0): Piece[][] {
  return piecesOf(compound, parts, offset).map((whole) => {
    const split = piecesOf(whole.written, atoms, whole.start)
    return split.length > atomsMax ? [whole] : split
  })
}

export const joinAtoms = (pieces: readonly Piece[]): string =>
  pieces.map(({ written }) => written).join('')

/**
 * Returns the runs of atoms that people also write as one word: the whole compound, two neighbouring parts, and each part.
 * The numbers in `2-3` and `10.5-12.5` stay apart, but those of a telephone number or an ISBN do not.
 */
export function joinedForms(compound: string, split: readonly (readonly Piece[])[]): Piece[][] {
  const isCode = compound.length >= 8 && !/[.,]/.test(compound)
  const canJoin = (run: readonly (readonly Piece[])[], joinsNumbers: boolean): boolean =>
    joinsNumbers || !/\p{N} \p{N}/u.test(run.map(joinAtoms).join(' '))
  const pairs = split.length > 2 ? split.slice(1).map((_, at) => split.slice(at, at + 2)) : []
  return [
    ...(split.length > 1 && canJoin(split, isCode) ? [split.flat()] : []),
    ...pairs.filter((pair) => canJoin(pair, false)).map((pair) => pair.flat()),
    ...split.filter(({ length }) => length > 1).map((pieces) => [...pieces]),
  ]
}
