/**
 * Search in OpenSearch: one index there for each of ours, with the words already cut, so that all engines match alike.
 *
 * Weaker than the port in two ways. A deletion without a row's version is remembered for `index.gc_deletes`, a minute by default. And
 * Lucene's statistics move with every write and merge, so pages of a text search can overlap or leave gaps while others write.
 */
import type { DriverContext } from '../../core/ports/driver.ts'
import type {
  FieldValue,
  SearchStore,
  ShardAnswer,
  ShardQuery,
  ShardStatistics,
  SortKey,
  StoredDocument,
} from '../../core/ports/search/search-store.ts'
import { lowerCaseName } from '../shared/search/inverted-index.ts'
import type { Send } from './client.ts'
import { responseError } from './errors.ts'
import { dropIndexes, findIndexes, openIndex } from './indexes.ts'
import { buildQuery, textClause } from './query.ts'
import { notDeleted } from './tombstones.ts'
import { decodeValue, type EncodeValue, encoderOf } from './values.ts'
import { bulkApply } from './writes.ts'

/** The count of a facet's value is exact if each shard has at most this many values among the matches. */
const shardFacetValuesMax = 50_000

export function opensearchStore(send: Send, { runtime, namespace }: DriverContext): SearchStore {
  const aliasOf = (index: string): string =>
    `holdfast-${lowerCaseName(namespace)}-${lowerCaseName(index)}`
  return {
    capabilities: { distributes: true, copiesMax: Number.POSITIVE_INFINITY },
    async open(definition) {
      const alias = aliasOf(definition.index)
      const isAlias = await openIndex(send, alias, definition)
      const encode = encoderOf(definition)
      return {
        queryVersion: 2,
        apply: bulkApply(send, runtime.timers, alias, isAlias, encode),
        statistics: (words) => countWords(send, alias, words),
        query: (query) => search(send, alias, encode, query),
        fetch: (ids) => fetchDocuments(send, alias, ids),
        scan: (afterId, limit) => scanDocuments(send, alias, afterId, limit),
      }
    },
    layoutOf: async (index) =>
      (await findIndexes(send, aliasOf(index)))[0]?.[1].mappings._meta?.layout,
    drop: (index) => dropIndexes(send, aliasOf(index)),
  }
}

interface SearchResponse<Aggregations = unknown> {
  readonly timed_out: boolean
  readonly _shards: { total: number; successful: number }
  readonly hits: {
    total: { value: number }
    hits: { _id: string; _version: number; _source?: { body: string }; sort: unknown[] }[]
  }
  readonly aggregations?: Aggregations
}

type Buckets = Record<string, { buckets: { key: string; doc_count: number }[] }>

/** Lucene ranks by itself. These counts only tell the rare words of a relaxed search from the common ones. */
async function countWords(
  send: Send,
  alias: string,
  words: readonly string[],
): Promise<ShardStatistics> {
  const { hits, aggregations, _shards, timed_out } = await send<SearchResponse<Buckets>>({
    method: 'POST',
    path: `/${alias}/_search`,
    querystring: 'allow_partial_search_results=true',
    body: {
      query: notDeleted,
      size: 0,
      track_total_hits: true,
      aggs: words.length > 0 ? { words: { filters: { filters: words.map(textClause) } } } : {},
    },
  })
  // A count of 0 would end the search before its query reports the missing shard.
  const least = timed_out || _shards.successful < _shards.total ? 1 : 0
  const counts = aggregations?.words?.buckets ?? []
  const documents = Math.max(least, hits.total.value)
  const frequencies = words.map((_, at) => Math.max(least, counts[at]?.doc_count ?? 0))
  return { documents, length: documents, frequencies }
}

function sortClause({ field, isNumeric, isDescending }: SortKey): object {
  const order = isDescending ? 'desc' : 'asc'
  // A field that no document has yet is not mapped.
  return isNumeric
    ? { [`numbers.${field}`]: { order, missing: '_last', unmapped_type: 'double' } }
    : { [`values.${field}`]: { order, missing: '_last', unmapped_type: 'keyword' } }
}

/** OpenSearch gives a missing number as the text of an infinity, and a missing keyword as null. */
function toSortValue({ isNumeric }: SortKey, value: unknown): FieldValue | null {
  if (isNumeric) return typeof value === 'number' ? value : null
  return typeof value === 'string' ? decodeValue(value) : null
}

function fromSortValue(key: SortKey, value: FieldValue | null, encode: EncodeValue): unknown {
  if (!key.isNumeric) return value === null ? null : encode(value)
  return value ?? (key.isDescending ? '-Infinity' : 'Infinity')
}

async function search(
  send: Send,
  alias: string,
  encode: EncodeValue,
  query: ShardQuery,
): Promise<ShardAnswer> {
  const { facets, facetValuesMax: size, limit, after, sort = [] } = query
  const { clause, shardsMissing } = await buildQuery(send, alias, encode, query)
  const counted = { size, shard_size: Math.max(size, shardFacetValuesMax) }
  const { hits, aggregations, _shards, timed_out } = await send<SearchResponse<Buckets>>({
    method: 'POST',
    path: `/${alias}/_search`,
    querystring: 'search_type=dfs_query_then_fetch&allow_partial_search_results=true',
    body: {
      query: clause,
      aggs: { ...facets.map((field) => ({ terms: { field: `values.${field}`, ...counted } })) },
      sort: [...sort.map(sortClause), { _score: 'desc' }, { id: 'asc' }],
      search_after: after && [
        ...sort.map((key, at) => fromSortValue(key, after.sortValues?.[at] ?? null, encode)),
        after.score,
        after.id,
      ],
      size: limit,
      track_total_hits: true,
      version: true,
      _source: query.wantsBodies ? ['body'] : false,
    },
  })
  return {
    hits: hits.hits.map(({ _id, _version, _source, sort: values }) => ({
      id: _id,
      version: _version,
      score: Number(values[sort.length]),
      ...(sort.length > 0 && { sortValues: sort.map((key, at) => toSortValue(key, values[at])) }),
      ...(_source && { body: _source.body }),
    })),
    total: hits.total.value,
    facets: facets.map((_, position) =>
      (aggregations?.[position]?.buckets ?? []).map(({ key, doc_count }) => [
        decodeValue(key),
        doc_count,
      ]),
    ),
    shardsMissing: Math.max(_shards.total - _shards.successful, Number(timed_out), shardsMissing),
  }
}

async function scanDocuments(
  send: Send,
  alias: string,
  afterId: string | undefined,
  limit: number,
): Promise<readonly StoredDocument[]> {
  // The alias hides the tombstones, which a rebuild must copy.
  const [[index] = [alias]] = await findIndexes(send, alias)
  const { hits } = await send<SearchResponse>({
    method: 'POST',
    path: `/${index}/_search`,
    querystring: 'allow_partial_search_results=false',
    body: {
      sort: [{ id: 'asc' }],
      search_after: afterId === undefined ? undefined : [afterId],
      size: limit,
      track_total_hits: false,
      version: true,
      _source: ['body'],
    },
  })
  return hits.hits.map(({ _id, _version, _source }) => ({
    id: _id,
    version: _version,
    body: _source?.body ?? '',
  }))
}

interface FetchResponse {
  readonly docs: readonly {
    _id: string
    _version: number
    _source?: { body: string }
    error?: { reason: string }
  }[]
}

async function fetchDocuments(
  send: Send,
  alias: string,
  ids: readonly string[],
): Promise<readonly StoredDocument[]> {
  const { docs } = await send<FetchResponse>({
    method: 'POST',
    path: `/${alias}/_mget`,
    querystring: '_source=body',
    body: { ids },
  })
  return docs.flatMap(({ _id, _version, _source, error }) => {
    if (error) throw responseError({ error }, false)
    return _source?.body ? [{ id: _id, version: _version, body: _source.body }] : []
  })
}
