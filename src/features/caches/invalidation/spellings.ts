/**
 * Keys that a followed table takes for the same row: `SOAP` and `soap`, or `007` and `7`.
 *
 * A change removes the row's own spelling and the plain ones. An entry in any other spelling has a tag that all spellings
 * share, so only such entries pay for a tag. Folding more than the database does only removes an entry needlessly.
 */
import type { Runtime } from '../../../core/runtime/runtime.ts'
import type { KeyComparison } from '../../table-changes/options.ts'
import { toSpellingTagKey, toStoredKey } from '../entries/keys.ts'
import type { Mapping } from './follow-option.ts'

const loosest: KeyComparison = { foldsNumbers: true, foldsText: true }

const collator = new Intl.Collator('en', { sensitivity: 'base' })
const hiragana = Array.from({ length: 0x56 }, (_, at) => String.fromCharCode(0x3041 + at))
const baseLetters = [...'abcdefghijklmnopqrstuvwxyz', 'ae', 'oe', 'ss', ...hiragana]
/** It has at most the few thousand letters of three scripts. */
const baseOf = new Map<string, string>()

/** The Unicode collation of MySQL and Postgres also takes `ł` for `l`, and `カ` for `か`, which no normalization does. */
function toBaseLetter(letter: string): string {
  if (!baseOf.has(letter))
    baseOf.set(letter, baseLetters.find((base) => collator.compare(base, letter) === 0) ?? letter)
  return baseOf.get(letter) as string
}

function foldNumber(_: string, whole: string, fraction = ''): string {
  let end = fraction.length
  while (fraction[end - 1] === '0') end -= 1
  return whole.replace(/^0+(?=\d)/, '') + (end > 1 ? fraction.slice(0, end) : '')
}

function fold(key: string, { foldsNumbers, foldsText }: KeyComparison): string {
  // Only the spaces between words count.
  let folded = key.trim().replace(/ +([\p{L}\p{N}])?/gu, (all, next) => (next ? all : ''))
  if (foldsText)
    folded = folded
      .normalize('NFKD')
      .replace(/[\p{Mn}\p{Cf}]/gu, '')
      .toUpperCase()
      .toLowerCase()
      .replace(/(?![a-z])[\p{sc=Latin}\p{sc=Hiragana}\p{sc=Katakana}]/gu, toBaseLetter)
      .normalize()
  return foldsNumbers ? folded.replace(/\+?(\d+)(\.\d+)?/g, foldNumber) : folded
}

const isExact = ({ foldsNumbers, foldsText }: KeyComparison): boolean => !foldsNumbers && !foldsText

function plainSpellings(key: string, comparison: KeyComparison): readonly string[] {
  const folded = fold(key, comparison)
  return comparison.foldsText ? [folded, folded.toUpperCase()] : [folded]
}

const tagOf = (runtime: Runtime, key: string): string =>
  toSpellingTagKey(runtime, fold(key, loosest))

/** The stored keys that a change removes, if its row has this cache key. */
export function keysToRemove(
  runtime: Runtime,
  { source }: Mapping,
  key: string,
): readonly string[] {
  const comparison = source.comparison() ?? loosest
  if (isExact(comparison)) return [toStoredKey(runtime, key)]
  const spellings = [key, ...plainSpellings(key, comparison)]
  return [...spellings.map((spelling) => toStoredKey(runtime, spelling)), tagOf(runtime, key)]
}

/** The tag, if any, without which a change would miss the entry of this key. */
export function spellingTags(
  runtime: Runtime,
  mappings: readonly Mapping[],
  key: string,
): readonly string[] {
  const needsTag = mappings.some(({ source, key: toKey }) => {
    const comparison = source.comparison() ?? loosest
    return toKey && !isExact(comparison) && !plainSpellings(key, comparison).includes(key)
  })
  return needsTag ? [tagOf(runtime, key)] : []
}
