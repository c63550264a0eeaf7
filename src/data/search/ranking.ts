/**
 * BM25 over several shards: their statistics are added up first, so that a score is what one index of all documents would
 * give. A cursor keeps these numbers, so that scores do not move from page to page while others write.
 */
import { InvalidArgumentError } from '../../errors.ts'
import { requireText, shownValue } from '../../ports/arguments.ts'
import type { Ranking, ShardHit, ShardStatistics } from '../../ports/search/search-store.ts'
import { utf8SortKey } from '../../runtime/text/utf8-order.ts'
import { requireStorable } from './fields.ts'

/** The usual values, as in Robertson and Zaragoza, "The Probabilistic Relevance Framework" (2009). */
const k1 = 1.2
const b = 0.75

export function computeRanking(
  words: readonly string[],
  shards: readonly ShardStatistics[],
): Ranking {
  const sum = (part: (shard: ShardStatistics) => number) =>
    shards.reduce((total, shard) => total + part(shard), 0)
  const documents = sum((shard) => shard.documents)
  const length = sum((shard) => shard.length)
  const weights = words.map((_, index) => {
    const frequency = sum((shard) => shard.frequencies[index] ?? 0)
    return (k1 + 1) * Math.log(1 + (documents - frequency + 0.5) / (frequency + 0.5))
  })
  return { weights, base: k1 * (1 - b), slope: (k1 * b * documents) / Math.max(1, length) }
}

export const byRank = (one: ShardHit, other: ShardHit): number =>
  other.score - one.score || (utf8SortKey(one.id) < utf8SortKey(other.id) ? -1 : 1)

export interface Cursor {
  readonly ranking: Ranking
  readonly after: Pick<ShardHit, 'id' | 'score'>
}

export function encodeCursor({ ranking, after }: Cursor): string {
  return `${[after.score, ranking.slope, ...ranking.weights].join('_')}~${after.id}`
}

/**
 * A cursor may come from a browser, so it must not affect which documents match.
 * @throws {InvalidArgumentError}
 */
export function parseCursor(text: string, words: readonly string[]): Cursor {
  requireText('after', text, 1_000)
  requireStorable('after', text, 1_000)
  const [head = '', id] = text.split(/~(.+)/s)
  const numbers = head.split('_').map(Number)
  const isValid = numbers.every((number) => number === 0 || (number > 1e-30 && number < 1e30))
  if (id === undefined || !isValid || numbers.length !== words.length + 2) {
    throw new InvalidArgumentError(
      `after is ${shownValue(text)}; expected the \`next\` of the same search`,
    )
  }
  const [score = 0, slope = 0, ...weights] = numbers
  return { ranking: { weights, base: k1 * (1 - b), slope }, after: { id, score } }
}
