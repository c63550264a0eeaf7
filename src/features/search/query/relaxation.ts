/**
 * The partial matches of `match: 'best'`. Only the rarer words supply candidates, because a word such as "for" is in most
 * documents and says little about any. All words count toward the score.
 */
import type {
  Ranking,
  SearchConditions,
  ShardStatistics,
} from '../../../core/ports/search/search-store.ts'
import { anyOf, textConditionOf } from '../../../core/ports/search/text-conditions.ts'

export interface ScoredConditions extends SearchConditions {
  readonly optionalWords: readonly string[]
}

/** A search is relaxed if it has fewer matches than this without its filters, or none with them. */
export const enoughMatches = 10

const candidatesMax = 2_000

/** Returns how many of the rarest words supply candidates: at least one that occurs, and more while they are few. */
export function candidateCountOf({ frequencies }: ShardStatistics): number {
  let candidates = 0
  const count = frequencies
    .toSorted((one, other) => one - other)
    .findIndex((frequency) => {
      const isTooMany = candidates > 0 && candidates + frequency > candidatesMax
      candidates += frequency
      return isTooMany
    })
  return count === -1 ? frequencies.length : count
}

/** Filters and phrases still hold. The weights of the words keep their order. */
export function relax(
  conditions: ScoredConditions,
  { weights }: Ranking,
  candidateCount: number,
): ScoredConditions {
  const { phrases, equal, anyOf: choices, ranges, optionalWords, ...required } = conditions
  const scored = [...required.words, ...optionalWords]
  const rarest = scored
    .map((word, at) => ({ word, weight: weights[at] ?? 0 }))
    .sort((one, other) => other.weight - one.weight)
    .slice(0, candidateCount)
    .map(({ word }) => word)
  // A full match has one of the candidates, unless it matched by another spelling.
  const isCovered = !required.otherWords && rarest.some((word) => required.words.includes(word))
  const full = isCovered ? undefined : textConditionOf(required)
  return {
    words: [],
    text: anyOf(full === undefined ? rarest : [...rarest, full]),
    optionalWords: scored,
    equal,
    ranges,
    ...(phrases && { phrases }),
    ...(choices && { anyOf: choices }),
  }
}
