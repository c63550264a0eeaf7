/**
 * Search in OpenSearch: one index there for each of ours, with the words already cut, so that all engines match alike.
 *
 * Weaker than the port in two ways. A tombstone lasts for `index.gc_deletes`, a minute by default. And Lucene's statistics
 * move with every write and merge, so pages of a text search can overlap or leave gaps while others write.
 */
import type { DriverContext } from '../../ports/driver.ts'
import type {
  FieldValue,
  SearchStore,
  ShardAnswer,
  ShardQuery,
  StoredDocument,
} from '../../ports/search/search-store.ts'
import { lowerCaseName } from '../shared/search/inverted-index.ts'
import type { Send } from './client.ts'
import { responseError } from './errors.ts'
import { openIndex } from './indexes.ts'
import { buildQuery } from './query.ts'
import { bulkApply } from './writes.ts'

export function opensearchStore(send: Send, { runtime, namespace }: DriverContext): SearchStore {
  return {
    capabilities: { distributes: true, copiesMax: Number.POSITIVE_INFINITY },
    async open(definition) {
      const alias = `holdfast-${lowerCaseName(namespace)}-${lowerCaseName(definition.index)}`
      const isAlias = await openIndex(send, alias, definition)
      return {
        apply: bulkApply(send, runtime.timers, alias, isAlias),
        query: (query) => search(send, alias, query),
        fetch: (ids) => fetchDocuments(send, alias, ids),
      }
    },
  }
}

interface SearchResponse {
  readonly timed_out: boolean
  readonly _shards: { total: number; successful: number }
  readonly hits: {
    total: { value: number }
    hits: { _id: string; _version: number; sort: [number] }[]
  }
  readonly aggregations?: Record<number, { buckets: { key: string; doc_count: number }[] }>
}

async function search(send: Send, alias: string, query: ShardQuery): Promise<ShardAnswer> {
  const { facets, facetValuesMax: size, limit, after } = query
  const { clause, shardsMissing } = await buildQuery(send, alias, query)
  const { hits, aggregations, _shards, timed_out } = await send<SearchResponse>({
    method: 'POST',
    path: `/${alias}/_search`,
    querystring: 'search_type=dfs_query_then_fetch&allow_partial_search_results=true',
    body: {
      query: clause,
      aggs: { ...facets.map((field) => ({ terms: { field: `values.${field}`, size } })) },
      sort: [{ _score: 'desc' }, { id: 'asc' }],
      search_after: after && [after.score, after.id],
      size: limit,
      track_total_hits: true,
      version: true,
      _source: false,
    },
  })
  return {
    hits: hits.hits.map(({ _id, _version, sort }) => ({
      id: _id,
      version: _version,
      score: sort[0],
    })),
    total: hits.total.value,
    facets: facets.map((_, position) =>
      (aggregations?.[position]?.buckets ?? []).map(({ key, doc_count }) => [
        JSON.parse(key) as FieldValue,
        doc_count,
      ]),
    ),
    shardsMissing: Math.max(_shards.total - _shards.successful, Number(timed_out), shardsMissing),
  }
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
    return _source ? [{ id: _id, version: _version, body: _source.body }] : []
  })
}
