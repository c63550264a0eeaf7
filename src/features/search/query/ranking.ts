/**
 * BM25 over several shards: their statistics are added up first, so that a score is what one index of all documents would
 * give.
 */
import type {
  Ranking,
  ShardHit,
  ShardStatistics,
  SortKey,
} from '../../../core/ports/search/search-store.ts'
import { compareValues } from '../fields.ts'

/** The usual values, as in Robertson and Zaragoza, "The Probabilistic Relevance Framework" (2009). */
const k1 = 1.2
const b = 0.75
export const rankingBase: number = k1 * (1 - b)

export function addStatistics(count: number, shards: readonly ShardStatistics[]): ShardStatistics {
  const sum = (part: (shard: ShardStatistics) => number): number =>
    shards.reduce((total, shard) => total + part(shard), 0)
  const documents = sum((shard) => shard.documents)
  // The count of a prefix includes a document once for each of its words.
  const frequencies = Array.from({ length: count }, (_, index) =>
    sum((shard) => Math.min(shard.documents, shard.frequencies[index] ?? 0)),
  )
  return { documents, length: sum((shard) => shard.length), frequencies }
}

export function computeRanking({ documents, length, frequencies }: ShardStatistics): Ranking {
  const weights = frequencies.map(
    (frequency) => (k1 + 1) * Math.log(1 + (documents - frequency + 0.5) / (frequency + 0.5)),
  )
  return { weights, base: rankingBase, slope: (k1 * b * documents) / Math.max(1, length) }
}

export type Place = Pick<ShardHit, 'id' | 'score' | 'sortValues'>

/** The order of the port's hits. */
export function compareHits(sort: readonly SortKey[], one: Place, other: Place): number {
  for (const [at, { isDescending }] of sort.entries()) {
    const mine = one.sortValues?.[at] ?? null
    const theirs = other.sortValues?.[at] ?? null
    if (mine === theirs) continue
    if (mine === null || theirs === null) return mine === null ? 1 : -1
    return compareValues(mine, theirs) * (isDescending ? -1 : 1)
  }
  return other.score - one.score || compareValues(one.id, other.id)
}
