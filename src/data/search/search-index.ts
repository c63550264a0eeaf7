/**
 * Distributed full-text search. Documents are spread over shards and found as if they were in one index.
 */

import { outcomeOf } from '../../errors.ts'
import {
  requireInteger,
  requireNode,
  requireObject,
  requireOneOf,
  requireText,
} from '../../ports/arguments.ts'
import type { HoldfastNode, Part } from '../../ports/node.ts'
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
import { prepareDocument, toDocumentId } from './documents.ts'
import { type FieldKind, type FieldOptions, requireStorable, validateFields } from './fields.ts'
import { type FindOptions, type Found, find } from './find.ts'
import { createIndexShards, type IndexDefinition } from './index-shards.ts'
import { currentFormat, describeLayout, type IndexLayout } from './layout.ts'
import { loadAnalysis } from './text/analysis.ts'
import { type SearchLanguage, searchLanguages } from './text/languages.ts'

/** `fields`, `language`, `shards` and `copies` are stored with the index, and cannot be changed. */
export interface SearchIndexOptions<Document, Input = unknown>
  extends VersionedOptions<Document, Input> {
  /** The 1 to 64 indexed fields. Other fields are stored but not searched. `{ kind: 'text', weight: 3 }` ranks a field higher. */
  readonly fields: { readonly [Field in keyof NoInfer<Document>]?: FieldKind | FieldOptions }
  /**
   * With `'all'`, a document must have every word of a search. With `'best'`, documents with only some of them follow if few
   * have all. Use `'best'` for a search box.
   * @defaultValue 'all'
   */
  readonly match?: 'all' | 'best'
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
    match: true,
    language: true,
    shards: true,
    copies: true,
    confirmedBy: true,
  },
  { mappings: 'fields', replicas: 'copies', analyzer: 'language', stemmer: 'language' },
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
  const { language, match = 'all', shards = 1, copies = 1, confirmedBy = copies } = options
  if (language !== undefined) requireOneOf(`language of ${subject}`, language, searchLanguages)
  requireOneOf(`match of ${subject}`, match, ['all', 'best'])
  requireInteger(`shards of ${subject}`, shards, 1, 64)
  requireInteger(`copies of ${subject}`, copies, 1, 5)
  requireInteger(`confirmedBy of ${subject}`, confirmedBy, 1, copies)
  const layout = { format: currentFormat, fields, language, shards, copies } as const
  const values = versionedValues<Document, Document>(node, `a document of "${name}"`, options)
  return node.part('searchIndex', name, options, () =>
    createIndexPart(node, { index: name, shards, copies, confirmedBy }, layout, match, values),
  )
}

function requireName(subject: string, name: string, lengthMax: number): void {
  requireText(subject, name, lengthMax)
  requireStorable(subject, name, lengthMax)
}

function createIndexPart<Document>(
  node: HoldfastNode,
  definition: Omit<IndexDefinition, 'layout'>,
  defined: IndexLayout,
  match: 'all' | 'best',
  values: VersionedValues<Document>,
): SearchIndex<Document> & Part {
  const { index } = definition
  const subject = `the search index "${index}"`
  const calls = trackCalls(node, subject)
  const lifecycle = createLifecycle(subject, { drain: calls.drain })
  const signal = lifecycle.stopping
  const opened = openOnce(async () => {
    const store = await node.port('search')
    const isOld = !store.layoutOf || (await store.layoutOf(index))?.startsWith('format 1;')
    const layout: IndexLayout = isOld ? { ...defined, format: 1 } : defined
    const analysis = await loadAnalysis(layout.format, layout.language)
    const shards = createIndexShards(
      node,
      { ...definition, layout: describeLayout(layout) },
      signal,
    )
    return { mapping: { fields: layout.fields, analysis, values }, shards }
  })

  async function write(input: string, document?: { readonly value: Document }): Promise<void> {
    signal.throwIfAborted()
    const id = toDocumentId(index, input)
    await calls.run(async () => {
      const { mapping, shards } = opened.current ?? (await opened())
      await shards.write(id, async () =>
        document
          ? prepareDocument(mapping, id, document.value)
          : { body: '', words: [], values: {} },
      )
    })
  }
  return {
    set: (id, value) => write(id, { value }),
    delete: (id) => write(id),
    find: (text, options = {}) =>
      calls.run(async () => {
        signal.throwIfAborted()
        const { mapping, shards } = opened.current ?? (await opened())
        return find(node, { ...mapping, index, match, shards: shards.all }, text, options)
      }),
    /** A shard that is down does not keep the node from starting; a wrong definition does. */
    async start() {
      const { shards } = await opened()
      const results = await Promise.allSettled((await shards.all()).map((set) => set.open()))
      for (const result of results) {
        if (result.status === 'rejected' && outcomeOf(result.reason) === 'invalid')
          throw result.reason
      }
    },
    ...lifecycle.running,
  }
}
