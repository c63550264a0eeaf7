/**
 * Query then fetch: a search in three rounds. All shards give their statistics; those that can match give their best
 * ids with scores; only the documents of the merged page are fetched.
 *
 * A full match has all words of the query. If there are too few, the search is relaxed: the second round is repeated
 * for partial matches, which rank behind all full ones.
 *
 * The first page fixes the ranking and whether the search is relaxed. The cursor carries both, so that later pages
 * continue the same order.
 */
import { CapabilityMissingError } from '../../../core/errors/errors.ts'
import type {
  FieldValue,
  Ranking,
  SearchConditions,
  ShardAnswer,
  ShardHit,
  ShardQuery,
  ShardStatistics,
  SortKey,
  StoredDocument,
} from '../../../core/ports/search/search-store.ts'
import { holds, textConditionOf } from '../../../core/ports/search/text-conditions.ts'
import type { Runtime } from '../../../core/runtime/runtime.ts'
import type { ReplicaSet } from '../replica-set.ts'
import { encodeCursor, type PageStart } from './cursor.ts'
import { addStatistics, compareHits, computeRanking, type Place } from './ranking.ts'
import { candidateCountOf, enoughMatches, relax, type ScoredConditions } from './relaxation.ts'
import { type Rounds, readWithin, type SearchLimits, scatterGather } from './scatter-gather.ts'

export interface SearchRequest extends SearchLimits, PageStart {
  /** As in the cursor. */
  readonly generation: string | undefined
  readonly conditions: ScoredConditions
  readonly mayRelax: boolean
  readonly sort: readonly SortKey[]
  readonly facets: readonly string[]
  readonly facetLimit: number
  readonly limit: number
}

export interface MergedPage {
  /** `stored` may be of another version than the one that matched. */
  readonly hits: readonly { readonly hit: ShardHit; readonly stored: StoredDocument }[]
  /** What each hit has met. */
  readonly conditions: SearchConditions
  readonly isRelaxed: boolean
  readonly total: number
  readonly facets: readonly ReadonlyMap<FieldValue, number>[]
  readonly missing: readonly string[]
  readonly next: string | undefined
}

interface Match {
  readonly set: ReplicaSet
  readonly hit: ShardHit
  readonly isPartial?: boolean
}

interface Matches {
  readonly conditions: ScoredConditions
  readonly ranked: readonly Match[]
  readonly answers: readonly ShardAnswer[]
  readonly total: number
  /** How many of the rarest words supply the candidates of a relaxed search. 0 if it is not relaxed. */
  readonly candidateCount: number
}

interface Search {
  readonly request: SearchRequest
  readonly rounds: Rounds
  readonly shards: readonly ReplicaSet[]
  /** The words of `conditions`, and then its optional words. */
  readonly words: readonly string[]
  /** Later pages have none. */
  readonly statistics: ReadonlyMap<ReplicaSet, ShardStatistics | undefined>
  readonly totals: ShardStatistics
  readonly ranking: Ranking
}

/** The count of a facet's value is exact if each shard has at most this many values among the matches. */
const shardFacetValuesMax = 50_000

/** A relaxed search began with fewer than 10 full matches, but more may have been written since its first page. */
const laterFullMatchesMax = 1_000

export async function queryThenFetch(
  runtime: Runtime,
  openShards: () => Promise<readonly ReplicaSet[]>,
  request: SearchRequest,
): Promise<MergedPage> {
  const { conditions, limit, cursor, offset, generation } = request
  const deadlineMs = runtime.clock.monotonicMs() + request.timeoutMs
  const shards = await readWithin(runtime, request, request.timeoutMs, openShards)
  const rounds = scatterGather(runtime, request, deadlineMs, shards.length)
  const words = [...conditions.words, ...conditions.optionalWords]
  const statistics =
    cursor === undefined && words.length > 0
      ? await rounds.round(shards, async (shard) => shard.statistics?.(words))
      : new Map<ReplicaSet, undefined>()
  const counted = [...statistics.values()].filter((one) => one !== undefined)
  const totals = addStatistics(words.length, counted)
  const ranking = cursor?.ranking ?? computeRanking(totals)
  const search = { request, rounds, shards, words, statistics, totals, ranking }

  const skipped = cursor === undefined ? offset : 0
  const found = request.mayRelax
    ? await bestMatches(search, skipped + limit)
    : await queryShards(search, conditions, skipped + limit, cursor?.after)
  const { candidateCount } = found
  const ranked = found.ranked.slice(skipped)
  const page = ranked.slice(0, limit)
  const last = ranked.length > limit ? page.at(-1) : undefined
  const next = last && {
    ranking,
    after: last.hit,
    candidateCount,
    isPartial: last.isPartial === true,
  }
  return {
    hits: await fetchPage(rounds, raiseFullMatches(page, ranked)),
    conditions: found.conditions,
    isRelaxed: candidateCount > 0,
    total: found.total,
    facets: request.facets.map((_, position) => mergeFacet(position, found.answers)),
    missing: [...rounds.missing].sort(),
    next: next && encodeCursor(next, generation, offset + limit),
  }
}

/** Returns the full matches, followed by partial ones if the search is relaxed. */
async function bestMatches(search: Search, limit: number): Promise<Matches> {
  const { conditions, cursor, sort } = search.request
  const isFirstPage = cursor === undefined
  if (cursor?.candidateCount === 0) return queryShards(search, conditions, limit, cursor.after)
  // The relaxed query finds the full matches too, so every page needs all their ids to tell the two kinds apart.
  const fullLimit = Math.max(limit, cursor ? laterFullMatchesMax : enoughMatches)
  const full = await queryShards(search, conditions, fullLimit)
  if (isFirstPage && (await hasEnough(search, full))) return full

  const after = cursor?.isPartial ? cursor.after : undefined
  async function queryRelaxed(candidateCount: number): Promise<Matches> {
    const relaxed = relax(conditions, search.ranking, candidateCount)
    const found = await queryShards(search, relaxed, limit + full.ranked.length, after)
    return { ...found, candidateCount }
  }
  const { length } = search.words
  let some = await queryRelaxed(cursor?.candidateCount ?? candidateCountOf(search.totals))
  // The filters may exclude the documents of the rarer words.
  const mayWiden = isFirstPage && some.candidateCount < length
  if (mayWiden && !(await hasEnough(search, some))) some = await queryRelaxed(length)
  if (isFirstPage && some.total <= full.total) return full

  const fullIds = new Set(full.ranked.map(({ hit }) => hit.id))
  const isAhead = ({ hit }: Match): boolean =>
    cursor === undefined || (!cursor.isPartial && compareHits(sort, hit, cursor.after) > 0)
  const partial = some.ranked.filter(({ hit }) => !fullIds.has(hit.id))
  const ranked = [
    ...full.ranked.filter(isAhead),
    ...partial.map((match) => ({ ...match, isPartial: true })),
  ]
  return { ...some, ranked }
}

/**
 * Whether the search need not be relaxed. Matches are counted without the filters, unless those leave none. Otherwise
 * choosing a facet could relax the search, and find more documents than the facet has counted.
 */
async function hasEnough(search: Search, { conditions, total }: Matches): Promise<boolean> {
  const { equal, ranges, anyOf = [], ...text } = conditions
  const hasFilters = equal.length + ranges.length + anyOf.length > 0
  if (total >= enoughMatches) return true
  if (total === 0 || !hasFilters) return false
  const counting = { ...search, request: { ...search.request, sort: [], facets: [] } }
  const unfiltered = { ...text, optionalWords: [], equal: [], ranges: [] }
  return (await queryShards(counting, unfiltered, 0)).total >= enoughMatches
}

/** Returns one match more than `limit` if there are more. */
async function queryShards(
  search: Search,
  conditions: ScoredConditions,
  limit: number,
  after?: Place,
): Promise<Matches> {
  const { request, rounds, shards, ranking } = search
  const { index, sort, facets } = request
  const isAlone = shards.length === 1
  const query: ShardQuery = {
    ...conditions,
    ranking,
    sort,
    // A single shard can send the documents of a small page at once, which saves the third round.
    wantsBodies: isAlone && limit <= 2 * Math.max(enoughMatches, request.limit),
    facets,
    facetValuesMax: isAlone ? request.facetLimit : shardFacetValuesMax,
    limit: limit + 1,
    after,
  }
  const needsVersion2 = conditions.text !== undefined || conditions.anyOf || sort.length > 0
  const byShard = await rounds.round(possibleShards(search, conditions), (shard) => {
    if (!needsVersion2 || shard.queryVersion === 2) return shard.query(query)
    throw new CapabilityMissingError(
      `the driver of the search index "${index}" has no prefixes, \`any\`, \`sort\` or partial matches; expected one with queryVersion 2, or \`match: 'all'\` and none of the others`,
    )
  })
  const answers = [...byShard.values()]
  for (const { shardsMissing } of answers) {
    if (shardsMissing) rounds.miss(`${index}/?`, `the engine lacks ${shardsMissing} of its shards`)
  }
  const ranked = [...byShard]
    .flatMap(([set, { hits }]) => hits.map((hit) => ({ set, hit })))
    .sort((one, other) => compareHits(sort, one.hit, other.hit))
  const total = answers.reduce((sum, answer) => sum + answer.total, 0)
  return { conditions, ranked, answers, total, candidateCount: 0 }
}

/** Leaves out the shards whose statistics show that they have no match. */
function possibleShards(search: Search, conditions: SearchConditions): readonly ReplicaSet[] {
  const text = textConditionOf(conditions)
  return search.shards.filter((set) => {
    const frequencies = search.statistics.get(set)?.frequencies
    return holds(text, (term) => frequencies?.[search.words.indexOf(term)] !== 0)
  })
}

/**
 * A partial match can have a higher BM25 score than a full one. Full matches get a bonus, so that scores fall with the
 * rank.
 */
function raiseFullMatches(page: readonly Match[], ranked: readonly Match[]): readonly Match[] {
  const bonus = ranked.find(({ isPartial }) => isPartial)?.hit.score ?? 0
  return page.map(({ set, hit, isPartial }) => ({
    set,
    hit: isPartial || bonus === 0 ? hit : { ...hit, score: hit.score + bonus },
  }))
}

async function fetchPage({ round }: Rounds, page: readonly Match[]): Promise<MergedPage['hits']> {
  const lacking = page.filter(({ hit }) => hit.body === undefined)
  const sets = [...new Set(lacking.map(({ set }) => set))]
  const idsIn = (set: ReplicaSet): string[] =>
    lacking.filter((one) => one.set === set).map(({ hit }) => hit.id)
  const fetched =
    sets.length > 0 ? (await round(sets, (shard, set) => shard.fetch(idsIn(set)))).values() : []
  const documents = new Map([...fetched].flat().map((stored) => [stored.id, stored]))
  return page.flatMap(({ hit }) => {
    const { id, version, body } = hit
    const stored = body === undefined ? documents.get(id) : { id, version, body }
    return stored === undefined ? [] : [{ hit, stored }]
  })
}

function mergeFacet(position: number, answers: readonly ShardAnswer[]): Map<FieldValue, number> {
  const counts = new Map<FieldValue, number>()
  for (const { facets } of answers) {
    for (const [value, count] of facets[position] ?? [])
      counts.set(value, (counts.get(value) ?? 0) + count)
  }
  return counts
}
