/**
 * Distributed full-text search. Documents are spread over shards and found as if they were in one index.
 *
 * A result is either complete or lists the missing shards. Pagination is not a snapshot, so a document that changes between
 * two pages can appear on both or on neither.
 */

import { outcomeOf } from '../../errors.ts'
import {
  requireBoolean,
  requireInteger,
  requireLength,
  requireNode,
  requireObject,
  requireOneOf,
  requireOptions,
  requireText,
} from '../../ports/arguments.ts'
import type { HoldfastNode, Part, Waiting } from '../../ports/node.ts'
import { checkOptionNames, optionNames } from '../../ports/options/option-names.ts'
import type { AsJson, OnlyIfJsonChanges, PlainJson } from '../../ports/values/codec.ts'
import {
  requireVersioned,
  type VersionedOptions,
  type VersionedValues,
  versionedValues,
} from '../../ports/versioned.ts'
import { trackCalls } from '../../runtime/lifecycle/calls/running-calls.ts'
import { createLifecycle } from '../../runtime/lifecycle/lifecycle.ts'
import { openOnce } from '../../runtime/lifecycle/open-once.ts'
import {
  type HighlightPart,
  highlightMatches,
  loadAnalysis,
  type TextAnalysis,
} from './analysis.ts'
import {
  buildConditions,
  documentLengthMax,
  extractContent,
  type FieldKind,
  type Fields,
  matchesConditions,
  requireFields,
  requireStorable,
  textsOf,
  validateFields,
} from './fields.ts'
import { createIndexShards, type IndexDefinition } from './index-shards.ts'
import { type SearchLanguage, searchLanguages } from './languages.ts'
import { type MergedPage, queryThenFetch, type SearchRequest } from './query-then-fetch.ts'
import { parseCursor } from './ranking.ts'

/** `fields`, `language`, `shards` and `copies` are stored with the index, and cannot be changed. */
export interface SearchIndexOptions<Document, Input = unknown>
  extends VersionedOptions<Document, Input> {
  /** The 1 to 64 indexed fields. Other fields are stored but not searched. All `text` fields are ranked as one text. */
  readonly fields: { readonly [Field in keyof NoInfer<Document>]?: FieldKind }
  /** Reduces the words of all `text` fields to their stems: with `'english'`, "soaps" finds "soap". Default: no stemming. */
  readonly language?: SearchLanguage
  /**
   * The number of shards, 1 to 64. More shards help with several engines, or several cores of Postgres.
   * @defaultValue 1
   */
  readonly shards?: number
  /**
   * The number of replicas of each shard, 1 to 5. Each needs an engine of its own.
   * @defaultValue 1
   */
  readonly copies?: number
  /**
   * The write quorum, 1 to `copies`. With fewer than all, writes continue while a replica is down, and a search may
   * miss them until it has caught up. With half or fewer, clocks can decide which write is the later one.
   * @defaultValue `copies`
   */
  readonly confirmedBy?: number
}

/** For `number` and `date` fields. Both ends are included. */
export interface FieldRange<Value> {
  readonly min?: Value
  readonly max?: Value
}

export interface FindOptions<Document> extends Waiting {
  /** Filters, all of which must match. Given a list of keywords, a document must have each of them. */
  readonly where?: {
    readonly [Field in keyof Document]?: Document[Field] | FieldRange<Document[Field]>
  }
  /** Counts the matches by these fields, exactly. More than 1_000 values of one are `limit-exceeded`. */
  readonly facets?: readonly (keyof Document & string)[]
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
   * Leaves out shards that fail, or do not answer in half of the remaining time. One shard must answer.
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
  /** The best first; equal scores in the order of their ids. */
  readonly hits: readonly Hit<Document>[]
  readonly total: number
  readonly facets: Readonly<Record<string, Readonly<Record<string, number>>>>
  /** The shards that did not respond. Empty unless you set `partial`. */
  readonly missing: readonly string[]
  /** The cursor to pass as `after`. Only its absence marks the last page. */
  readonly next: string | undefined
}

export interface SearchIndex<Document, Input = Document> {
  /**
   * Adds or replaces a document. Idempotent. Calls in one turn of the event loop share a commit.
   * @param id 1 to 128 characters.
   */
  set(id: string, document: Input): Promise<void>
  /** Removes the document from the index. */
  delete(id: string): Promise<void>
  /**
   * Finds the documents that contain all words of `text`. Words in double quotes are a phrase, and must be adjacent and in
   * that order. An empty text matches every document, and one of only symbols matches none.
   * @param text up to 32 words and 1_000 characters.
   */
  find(text: string, options?: FindOptions<Document> | FindOptions<Input>): Promise<Found<Document>>
}

const indexNames = optionNames<SearchIndexOptions<unknown>>(
  {
    schema: true,
    version: true,
    upgrade: true,
    codec: true,
    fields: true,
    language: true,
    shards: true,
    copies: true,
    confirmedBy: true,
  },
  { mappings: 'fields', replicas: 'copies', analyzer: 'language', stemmer: 'language' },
)

const findNames = optionNames<FindOptions<unknown>>(
  {
    where: true,
    facets: true,
    highlight: true,
    limit: true,
    after: true,
    partial: true,
    timeoutMs: true,
    signal: true,
  },
  { filter: 'where', size: 'limit', cursor: 'after', offset: 'after' },
)

/**
 * Defines a full-text search index with BM25 ranking, stemming, phrases, filters and facets.
 *
 * A write that has returned is durable, and the next search sees it. Several shards rank as one index.
 *
 * @param name 1 to 60 characters.
 * @experimental
 * @example
 * const catalogue = searchIndex(node, 'products', { fields: { name: 'text', category: 'keyword' } })
 * await catalogue.set('soap-1', { name: 'Kelp soap', category: 'bath' })
 * const { hits } = await catalogue.find('soap', { where: { category: 'bath' } })
 */
export function searchIndex<Document = Record<string, unknown>>(
  node: HoldfastNode,
  name: string,
  options: SearchIndexOptions<Document> & PlainJson,
  ...none: OnlyIfJsonChanges<Document>
): SearchIndex<AsJson<Document>, Document>
export function searchIndex<Document = Record<string, unknown>, Input = Document>(
  node: HoldfastNode,
  name: string,
  options: SearchIndexOptions<Document, Input>,
): SearchIndex<Document, Input>
export function searchIndex<Document>(
  node: HoldfastNode,
  name: string,
  options: SearchIndexOptions<Document>,
): SearchIndex<Document> {
  requireNode(node)
  requireName('name of the search index', name, 60)
  const subject = `the search index "${name}"`
  requireObject(`options of ${subject}`, options, ['fields'])
  checkOptionNames(node, subject, options, indexNames)
  requireVersioned(subject, options)
  const fields = validateFields(subject, options.fields)
  const { language, shards = 1, copies = 1, confirmedBy = copies } = options
  if (language !== undefined) requireOneOf(`language of ${subject}`, language, searchLanguages)
  requireInteger(`shards of ${subject}`, shards, 1, 64)
  requireInteger(`copies of ${subject}`, copies, 1, 5)
  requireInteger(`confirmedBy of ${subject}`, confirmedBy, 1, copies)
  const mapping = [...fields].map((field) => field.join(': ')).join(', ')
  const stemming = language === undefined ? '' : `; language ${language}`
  const layout = `format 1; shards ${shards}; copies ${copies}; ${mapping}${stemming}`
  const definition = { index: name, layout, shards, copies, confirmedBy }
  const values = versionedValues<Document, Document>(node, `a document of "${name}"`, options)
  return node.part('searchIndex', name, options, () =>
    createIndexPart(node, definition, { fields, language }, values),
  )
}

function requireName(subject: string, name: string, lengthMax: number): void {
  requireText(subject, name, lengthMax)
  requireStorable(subject, name, lengthMax)
}

function createIndexPart<Document>(
  node: HoldfastNode,
  definition: IndexDefinition,
  { fields, language }: { readonly fields: Fields; readonly language: SearchLanguage | undefined },
  values: VersionedValues<Document>,
): SearchIndex<Document> & Part {
  const { index } = definition
  const subject = `the search index "${index}"`
  const calls = trackCalls(node, subject)
  const lifecycle = createLifecycle(subject, { drain: calls.drain })
  const signal = lifecycle.stopping
  const findSubject = `find() of ${subject}`
  const shards = createIndexShards(node, definition, signal)
  const loaded = openOnce(() => loadAnalysis(language))

  const write: typeof shards.write = async (id, prepare) => {
    signal.throwIfAborted()
    requireName(`id in "${index}"`, id, 128)
    await calls.run(() => shards.write(id, prepare))
  }
  return {
    set: (id, document) =>
      write(id, async () => {
        const stored = await values.store(document)
        const body = JSON.stringify(stored)
        requireLength(`document "${id}" as JSON`, body, documentLengthMax)
        const analysis = loaded.current ?? (await loaded())
        // Index the document as a search will return it, with the schema's defaults. This also rejects one that could not be
        // read back.
        return { body, ...extractContent(fields, analysis, await values.read(stored)) }
      }),
    delete: (id) => write(id, async () => ({ body: '', words: [], values: {} })),
    find: (text, options = {}) =>
      calls.run(async () => {
        signal.throwIfAborted()
        checkOptionNames(node, findSubject, options, findNames)
        const analysis = loaded.current ?? (await loaded())
        const request = buildRequest(index, fields, analysis, text, options)
        const isOnlySymbols = request.conditions.words.length === 0 && text.trim() !== ''
        const page = await queryThenFetch(
          node.runtime,
          isOnlySymbols ? async () => [] : shards.all,
          request,
        )
        const hits = await buildHits(page, request, fields, analysis, values)
        return { ...page, hits, facets: buildFacets(page, request, fields) }
      }),
    /** A shard that is down does not keep the node from starting; a wrong definition does. */
    async start() {
      const results = await Promise.allSettled((await shards.all()).map((set) => set.open()))
      for (const result of results) {
        if (result.status === 'rejected' && outcomeOf(result.reason) === 'invalid')
          throw result.reason
      }
    },
    ...lifecycle.running,
  }
}

interface FindRequest extends SearchRequest {
  readonly highlight: readonly string[]
}

function buildRequest<Document>(
  index: string,
  fields: Fields,
  analysis: TextAnalysis,
  text: string,
  options: FindOptions<Document>,
): FindRequest {
  requireOptions('options of find', options)
  const { where = {}, facets = [], highlight = [], limit = 10, after } = options
  const { partial = false, timeoutMs = 10_000, signal } = options
  const conditions = buildConditions(fields, analysis, text, where)
  requireFields('facets', fields, facets, 'values')
  requireFields('highlight', fields, highlight, 'text')
  requireInteger('limit', limit, 1, 1_000)
  requireBoolean('partial', partial)
  requireInteger('timeoutMs', timeoutMs, 1, 600_000)
  const cursor = after === undefined ? undefined : parseCursor(after, conditions.words)
  return { index, conditions, facets, highlight, limit, cursor, partial, timeoutMs, signal }
}

async function buildHits<Document>(
  page: MergedPage,
  { conditions, highlight }: FindRequest,
  fields: Fields,
  analysis: TextAnalysis,
  values: VersionedValues<Document>,
): Promise<Hit<Document>[]> {
  const hits: Hit<Document>[] = []
  for (const { hit, stored } of page.hits) {
    const document = await values.read(JSON.parse(stored.body))
    const isReplaced = stored.version !== hit.version
    if (isReplaced && !matchesConditions(extractContent(fields, analysis, document), conditions))
      continue
    const marked = highlight.map((name) => [
      name,
      highlightMatches(analysis, textsOf(document, name).join('\n'), conditions),
    ])
    hits.push({ id: hit.id, score: hit.score, document, highlights: Object.fromEntries(marked) })
  }
  return hits
}

/** The most frequent keyword first. */
function buildFacets(
  page: MergedPage,
  { facets }: FindRequest,
  fields: Fields,
): Found<never>['facets'] {
  const entries = facets.map((name, position) => {
    const counts = [...(page.facets[position] ?? [])]
      .sort((one, other) => other[1] - one[1] || (one[0] < other[0] ? -1 : 1))
      .map(([value, count]) => [
        fields.get(name) === 'date' ? new Date(Number(value)).toISOString() : value,
        count,
      ])
    return [name, Object.fromEntries(counts)]
  })
  return Object.fromEntries(entries)
}
