/**
 * One search of one stored index, from the user's options to the hits.
 *
 * A result is either complete or lists the missing shards. Pagination is not a snapshot, so a document that changes between
 * two pages can appear on both or on neither.
 */
import { InvalidArgumentError } from '../../core/errors/errors.ts'
import {
  requireBoolean,
  requireInteger,
  requireLength,
  requireOneOf,
  requireOptions,
} from '../../core/options/arguments.ts'
import { checkOptionNames, optionNames } from '../../core/options/option-names.ts'
import type { HoldfastNode, Waiting } from '../../core/ports/node.ts'
import type { StoredDocument } from '../../core/ports/search/search-store.ts'
import { termsOf, textConditionOf } from '../../core/ports/search/text-conditions.ts'
import { extractContent, type Mapping } from './documents.ts'
import { compareValues, type Fields, textsOf } from './fields.ts'
import { buildFilters, buildSort, matchesConditions, requireFields } from './query/conditions.ts'
import { parseCursor } from './query/cursor.ts'
import { type MergedPage, queryThenFetch, type SearchRequest } from './query/query-then-fetch.ts'
import type { ReplicaSet } from './replica-set.ts'
import { type HighlightPart, highlightMatches } from './text/highlights.ts'

/** For `number` and `date` fields. Both ends are included. */
export interface FieldRange<Value> {
  readonly min?: Value
  readonly max?: Value
}

/** Matches the documents that have one of up to 1_000 values. An empty list matches none. */
export interface FieldChoice<Value> {
  readonly any: readonly Value[]
}

/** A filter may give a value in another form than the document, such as a number for the text of a `NUMERIC`. */
type FilterValue<Value> = Value extends readonly (infer Item)[]
  ? FilterValue<Item>
  : Value extends string | Date
    ? Value | string | number | Date
    : Value

export interface FindOptions<Document> extends Waiting {
  /**
   * With `'all'`, a document must have every word. With `'best'`, documents with only some of the words follow if fewer than
   * 10 have all before the filters, or none after them. Default: `match` of the index.
   */
  readonly match?: 'all' | 'best'
  /**
   * The last word also matches the words that begin with it, unless a space follows it. For a search while the user types.
   * @defaultValue false
   */
  readonly prefix?: boolean
  /** Filters, all of which must match: a value, `{ any: [...] }`, `{ min, max }`, or a list of values that must all be there. */
  readonly where?: {
    readonly [Field in keyof Document]?:
      | Document[Field]
      | FilterValue<Document[Field]>
      | FieldRange<Document[Field] | FilterValue<Document[Field]>>
      | FieldChoice<FilterValue<Document[Field]>>
  }
  /** Orders the hits by up to 4 fields other than `text`, and then by score. Documents without a value come last. */
  readonly sort?: { readonly [Field in keyof Document]?: 'asc' | 'desc' } | undefined
  /** Counts the matches by the values of these fields. */
  readonly facets?: readonly (keyof Document & string)[]
  /**
   * How many of the most frequent values of each facet are returned, 1 to 1_000.
   * @defaultValue 1_000
   */
  readonly facetLimit?: number
  /** The `text` fields in which to mark the words. */
  readonly highlight?: readonly (keyof Document & string)[]
  /**
   * The page size, 1 to 1_000.
   * @defaultValue 10
   */
  readonly limit?: number
  /** The pagination cursor: `next` of the previous page. */
  readonly after?: string | undefined
  /**
   * Leaves out shards that fail, or do not answer in half of the remaining time. One shard must answer. Also searches an index
   * whose first fill has not ended.
   * @defaultValue false
   */
  readonly partial?: boolean
  /**
   * The time limit of the search, 1 to 600_000.
   * @defaultValue 10_000
   */
  readonly timeoutMs?: number
}

export interface Hit<Document> {
  readonly id: string
  readonly score: number
  readonly document: Document
  readonly highlights: Readonly<Record<string, readonly HighlightPart[]>>
}

export interface Found<Document> {
  /** The best first, unless you set `sort`; equal scores in the order of their ids. */
  readonly hits: readonly Hit<Document>[]
  readonly total: number
  readonly facets: Readonly<Record<string, Readonly<Record<string, number>>>>
  /** Whether documents with only some of the words were added. `total` and `facets` then count them too. Absent with `match: 'all'`. */
  readonly isRelaxed?: boolean
  /** The shards that did not respond. Empty unless you set `partial`. */
  readonly missing: readonly string[]
  /** The cursor to pass as `after`. Only its absence marks the last page. */
  readonly next: string | undefined
}

export interface SearchedIndex<Document> extends Mapping<Document> {
  /** The user's name of the index, for messages. */
  readonly index: string
  readonly match: 'all' | 'best'
  /** Identifies the generation in cursors. `undefined` for the first one of an index in format 1. */
  readonly generation: string | undefined
  shards(): Promise<readonly ReplicaSet[]>
  bodyOf(stored: StoredDocument): string
}

interface FindRequest extends SearchRequest {
  readonly highlight: readonly string[]
}

const findNames = optionNames<FindOptions<unknown>>(
  {
    match: true,
    prefix: true,
    where: true,
    sort: true,
    facets: true,
    facetLimit: true,
    highlight: true,
    limit: true,
    after: true,
    partial: true,
    timeoutMs: true,
    signal: true,
  },
  { filter: 'where', size: 'limit', cursor: 'after', offset: 'after', orderBy: 'sort' },
)

/** With `'all'`, more words are refused. With `'best'`, they are ignored. */
const wordsMax = { all: 32, best: 64 }

export async function find<Document>(
  node: HoldfastNode,
  searched: SearchedIndex<Document>,
  text: string,
  options: FindOptions<Document>,
): Promise<Found<Document>> {
  checkOptionNames(node, `find() of the search index "${searched.index}"`, options, findNames)
  const request = buildRequest(searched, text, options)
  const { conditions } = request
  const isOnlySymbols = textConditionOf(conditions) === undefined && text.trim() !== ''
  const isEmpty = isOnlySymbols || conditions.anyOf?.some(([, values]) => values.length === 0)
  const shards = isEmpty ? async () => [] : searched.shards
  const page = await queryThenFetch(node.runtime, shards, request)
  const { total, missing, next, isRelaxed } = page
  return {
    hits: await buildHits(searched, page, request),
    total,
    facets: buildFacets(searched.fields, page, request),
    ...((options.match ?? searched.match) === 'best' && { isRelaxed }),
    missing,
    next,
  }
}

function buildRequest<Document>(
  { index, fields, analysis, generation, match: usualMatch }: SearchedIndex<Document>,
  text: string,
  options: FindOptions<Document>,
): FindRequest {
  requireOptions('options of find', options)
  const { match = usualMatch, prefix = false, where = {}, facets = [], highlight = [] } = options
  const { facetLimit = 1_000, limit = 10, after, partial = false, timeoutMs = 10_000 } = options
  requireLength('text to find', text, 1_000)
  requireOneOf('match', match, ['all', 'best'])
  requireBoolean('prefix', prefix)
  const filters = buildFilters(fields, where)
  const sort = buildSort(fields, options.sort ?? {})
  requireFields('facets', fields, facets, 'values')
  requireFields('highlight', fields, highlight, 'text')
  requireInteger('facetLimit', facetLimit, 1, 1_000)
  requireInteger('limit', limit, 1, 1_000)
  requireBoolean('partial', partial)
  requireInteger('timeoutMs', timeoutMs, 1, 600_000)
  const { count, ...parsed } = analysis.parse(text, { isPrefix: prefix, countMax: wordsMax.best })
  if (match === 'all' && count > wordsMax.all) {
    throw new InvalidArgumentError(
      `words to find are more than ${wordsMax.all}; expected fewer with \`match: 'all'\``,
    )
  }
  const scoredCount = parsed.words.length + parsed.optionalWords.length
  return {
    index,
    conditions: { ...parsed, ...filters },
    mayRelax: match === 'best' && scoredCount > 1,
    sort,
    facets,
    facetLimit,
    highlight,
    limit,
    generation,
    ...(after === undefined
      ? { cursor: undefined, offset: 0 }
      : parseCursor(after, scoredCount, sort, generation)),
    partial,
    timeoutMs,
    signal: options.signal,
  }
}

async function buildHits<Document>(
  { fields, analysis, values, bodyOf }: SearchedIndex<Document>,
  page: MergedPage,
  { conditions, highlight }: FindRequest,
): Promise<Hit<Document>[]> {
  const terms = [
    ...termsOf(textConditionOf({ ...conditions, phrases: [] })),
    ...(page.isRelaxed ? conditions.optionalWords : []),
  ]
  const hits: Hit<Document>[] = []
  for (const { hit, stored } of page.hits) {
    const document = await values.read(JSON.parse(bodyOf(stored)))
    const isStale =
      stored.version !== hit.version &&
      !matchesConditions(extractContent(fields, analysis, document), page.conditions)
    if (isStale) continue
    const marked = highlight.map((name) => [
      name,
      highlightMatches(analysis, textsOf(document, name).join('\n'), terms),
    ])
    hits.push({ id: hit.id, score: hit.score, document, highlights: Object.fromEntries(marked) })
  }
  return hits
}

/** The most frequent keyword first. */
function buildFacets(
  fields: Fields,
  page: MergedPage,
  { facets, facetLimit }: FindRequest,
): Found<never>['facets'] {
  const entries = facets.map((name, position) => {
    const counts = [...(page.facets[position] ?? [])]
      .sort((one, other) => other[1] - one[1] || compareValues(one[0], other[0]))
      .slice(0, facetLimit)
      .map(([value, count]) => [
        fields.get(name)?.kind === 'date' ? new Date(Number(value)).toISOString() : value,
        count,
      ])
    return [name, Object.fromEntries(counts)]
  })
  return Object.fromEntries(entries)
}
