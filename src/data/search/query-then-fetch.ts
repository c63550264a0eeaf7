/**
 * Query then fetch: a search in three rounds. All shards give their statistics; those that can match give their best ids
 * with scores; only the documents of the merged page are fetched.
 */

import { errorText } from '../../errors/describe-error.ts'
import { CancelledError, LimitExceededError, outcomeOf, UnavailableError } from '../../errors.ts'
import type {
  FieldValue,
  SearchConditions,
  SearchShard,
  ShardAnswer,
  ShardHit,
  StoredDocument,
} from '../../ports/search/search-store.ts'
import { limitCall } from '../../runtime/lifecycle/calls/call-limit.ts'
import type { Runtime } from '../../runtime/runtime.ts'
import { byRank, type Cursor, computeRanking, encodeCursor } from './ranking.ts'
import type { ReplicaSet } from './replica-set.ts'

export interface SearchRequest {
  readonly index: string
  readonly conditions: SearchConditions
  readonly facets: readonly string[]
  readonly limit: number
  readonly cursor: Cursor | undefined
  readonly partial: boolean
  readonly timeoutMs: number
  readonly signal: AbortSignal | undefined
}

export interface MergedPage {
  /** `stored` may be of another version than the one that matched. */
  readonly hits: readonly { readonly hit: ShardHit; readonly stored: StoredDocument }[]
  readonly total: number
  readonly facets: readonly ReadonlyMap<FieldValue, number>[]
  readonly missing: readonly string[]
  readonly next: string | undefined
}

/** Facets are exact or refused. */
const facetValuesMax = 1_000
/** A quicker failure, such as a refused connection, ends the search at once. */
const driverTimeoutMinMs = 1_000

export async function queryThenFetch(
  runtime: Runtime,
  openShards: () => Promise<readonly ReplicaSet[]>,
  request: SearchRequest,
): Promise<MergedPage> {
  const { index, conditions, facets, limit, cursor } = request
  const { words } = conditions
  const deadlineMs = runtime.clock.monotonicMs() + request.timeoutMs
  const shards = await readWithin(runtime, request, request.timeoutMs, openShards)
  const { round, miss, missing } = scatterGather(runtime, request, deadlineMs, shards.length)

  let candidates = shards
  let ranking = cursor?.ranking ?? computeRanking(words, [])
  if (cursor === undefined && words.length > 0) {
    const statistics = await round(shards, async (shard) => shard.statistics?.(words))
    ranking = computeRanking(
      words,
      [...statistics.values()].filter((one) => one !== undefined),
    )
    candidates = [...statistics.keys()].filter(
      (set) => conditions.otherWords !== undefined || !statistics.get(set)?.frequencies.includes(0),
    )
  }

  // Request one extra of each, to detect whether there are more.
  const query = {
    ...conditions,
    ranking,
    facets,
    facetValuesMax: facetValuesMax + 1,
    limit: limit + 1,
    after: cursor?.after,
  }
  const byShard = await round(candidates, (shard) => shard.query(query))
  const responses = [...byShard.values()]
  for (const { shardsMissing } of responses) {
    if (shardsMissing) miss(`${index}/?`, `the engine lacks ${shardsMissing} of its shards`)
  }
  const ranked = [...byShard]
    .flatMap(([set, { hits }]) => hits.map((hit) => ({ set, hit })))
    .sort((one, other) => byRank(one.hit, other.hit))
  const page = ranked.slice(0, limit)
  const after = ranked.length > limit ? page.at(-1)?.hit : undefined

  const idsIn = (set: ReplicaSet) => page.filter((one) => one.set === set).map(({ hit }) => hit.id)
  const fetched = await round([...new Set(page.map(({ set }) => set))], (shard, set) =>
    shard.fetch(idsIn(set)),
  )
  const documents = new Map([...fetched.values()].flat().map((stored) => [stored.id, stored]))
  return {
    hits: page.flatMap(({ hit }) => {
      const stored = documents.get(hit.id)
      return stored === undefined ? [] : [{ hit, stored }]
    }),
    total: responses.reduce((sum, { total }) => sum + total, 0),
    facets: facets.map((field, position) => mergeFacet(field, position, responses)),
    missing: missing.sort(),
    next: after && encodeCursor({ ranking, after }),
  }
}

function mergeFacet(
  field: string,
  position: number,
  responses: readonly ShardAnswer[],
): ReadonlyMap<FieldValue, number> {
  const counts = new Map<FieldValue, number>()
  for (const { facets } of responses) {
    for (const [value, count] of facets[position] ?? [])
      counts.set(value, (counts.get(value) ?? 0) + count)
  }
  if (counts.size <= facetValuesMax) return counts
  throw new LimitExceededError(
    `the facet "${field}" has more than ${facetValuesMax} values among the matches; expected a narrower search`,
  )
}

/** A driver's own timeout must not end a search that has time left, so such a read is repeated. The driver reports its timeout. */
function readWithin<Value>(
  runtime: Runtime,
  { index, signal }: SearchRequest,
  timeoutMs: number,
  read: () => Promise<Value>,
): Promise<Value> {
  const { clock } = runtime
  const endMs = clock.monotonicMs() + timeoutMs
  const limit = {
    subject: `a search of "${index}"`,
    signal,
    timeoutMs,
    outcome: 'not-applied',
  } as const
  return limitCall(runtime, limit, async () => {
    for (;;) {
      const beganMs = clock.monotonicMs()
      try {
        return await read()
      } catch (error) {
        const nowMs = clock.monotonicMs()
        const isTimeout = nowMs - beganMs >= driverTimeoutMinMs && outcomeOf(error) !== 'invalid'
        if (!isTimeout || nowMs >= endMs || signal?.aborted) throw error
      }
    }
  })
}

function scatterGather(
  runtime: Runtime,
  request: SearchRequest,
  deadlineMs: number,
  shardCount: number,
) {
  const { clock } = runtime
  const { partial, signal } = request
  const missing: string[] = []
  let silentCount = 0

  function miss(shard: string, cause: unknown): void {
    if (outcomeOf(cause) === 'invalid') throw cause
    missing.push(shard)
    if (partial && silentCount < shardCount) return
    throw new UnavailableError(`shard ${shard} did not answer: ${errorText(cause)}`, {
      cause,
      details: { shard },
    })
  }

  /** Returns the responses of the shards that responded in time. */
  async function round<Value>(
    sets: readonly ReplicaSet[],
    send: (shard: SearchShard, set: ReplicaSet) => Promise<Value>,
  ): Promise<ReadonlyMap<ReplicaSet, Value>> {
    const responses = new Map<ReplicaSet, Value>()
    const errors = new Map<ReplicaSet, unknown>()
    // A silent shard must leave the others time for the next rounds.
    const waitMs = Math.ceil(Math.max(0, deadlineMs - clock.monotonicMs()) / (partial ? 2 : 1))
    const pending = sets.map(async (set) => {
      try {
        const read = (): Promise<Value> => set.read((shard) => send(shard, set))
        responses.set(set, await readWithin(runtime, request, waitMs, read))
      } catch (error) {
        errors.set(set, error)
      }
    })
    await Promise.all(pending)
    if (signal?.aborted)
      throw new CancelledError('the search was aborted', { cause: signal.reason })
    for (const set of sets.filter((one) => !responses.has(one))) {
      silentCount += 1
      miss(set.name, errors.get(set))
    }
    return responses
  }
  return { round, miss, missing }
}
