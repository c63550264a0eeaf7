/**
 * Distributed full-text search. Documents are spread over shards and found as if they were in one index.
 */

import {
  requireInteger,
  requireNode,
  requireObject,
  requireOneOf,
  requireText,
} from '../../core/options/arguments.ts'
import { checkOptionNames, optionNames } from '../../core/options/option-names.ts'
import type { HoldfastNode } from '../../core/ports/node.ts'
import type { AsStored, DefaultEncoding, OnlyIfStoringChanges } from '../../core/values/codec.ts'
import {
  requireVersioned,
  type VersionedOptions,
  versionedValues,
} from '../../core/values/versioned.ts'
import { type FieldKind, type FieldOptions, requireStorable, validateFields } from './fields.ts'
import { currentFormat } from './layout.ts'
import { createIndexPart } from './lifecycle/index-part.ts'
import { resolveSource, type SearchSource } from './lifecycle/table/source-option.ts'
import { type SearchLanguage, searchLanguages } from './text/languages.ts'
import { generationMax, type SearchIndex } from './types.ts'

/** `fields`, `language`, `shards` and `copies` are stored with the index, so raise `generation` when you change them. */
export interface SearchIndexOptions<Document, Input = unknown>
  extends VersionedOptions<Document, Input> {
  /** The 1 to 64 indexed fields. Other fields are stored but not searched. `{ kind: 'text', weight: 3 }` ranks a field higher. */
  readonly fields: { readonly [Field in keyof NoInfer<Document>]?: FieldKind | FieldOptions }
  /**
   * With `'best'`, documents with only some of the words of a search follow if few have all. With `'all'`, a document must have
   * every word: use that if code acts on the hits or on `total`.
   * @defaultValue 'best'
   */
  readonly match?: 'all' | 'best'
  /**
   * Raise it when you change `fields`, `language`, `shards` or the node's `secrets`. The index is then rebuilt in the background, from `source` or else
   * from the stored documents. 1 to 1_000_000.
   * @defaultValue 1
   */
  readonly generation?: number
  /** A table that the index follows: `{ changes, load }`. Default: you call `set` and `delete`. */
  readonly source?: SearchSource<NoInfer<Input>>
  /** Reduces the words of all `text` fields to their stems: with `'english'`, "soaps" finds "soap". Default: no stemming. */
  readonly language?: SearchLanguage
  /**
   * The number of shards, 1 to 64. More shards help with several engines, or several cores of Postgres.
   * @defaultValue 1
   */
  readonly shards?: number
  /**
   * The number of replicas of each shard, 1 to 5. Each needs an engine of its own.
   * @deprecated Use the replication of Postgres or OpenSearch.
   * @defaultValue 1
   */
  readonly copies?: number
  /**
   * The write quorum, 1 to `copies`. With fewer than all, writes continue while a replica is down, and a search may
   * miss them until it has caught up. With half or fewer, clocks can decide which write is the later one.
   * @deprecated Use the replication of Postgres or OpenSearch.
   * @defaultValue `copies`
   */
  readonly confirmedBy?: number
}

const indexNames = optionNames<SearchIndexOptions<unknown>>(
  {
    schema: true,
    version: true,
    upgrade: true,
    codec: true,
    fields: true,
    match: true,
    generation: true,
    source: true,
    language: true,
    shards: true,
    copies: true,
    confirmedBy: true,
  },
  {
    mappings: 'fields',
    replicas: 'copies',
    analyzer: 'language',
    stemmer: 'language',
    follows: 'source',
  },
)

/**
 * Defines a full-text search index with BM25 ranking, stemming, phrases, filters and facets.
 *
 * A write that has returned is durable, and the next search sees it. Several shards rank as one index.
 *
 * @param name 1 to 60 characters.
 * @example
 * const catalogue = searchIndex(node, 'products', { fields: { name: 'text', category: 'keyword' } })
 * await catalogue.set('soap-1', { name: 'Kelp soap', category: 'bath' })
 * const { hits } = await catalogue.find('soap', { where: { category: 'bath' } })
 */
export function searchIndex<Document = Record<string, unknown>>(
  node: HoldfastNode,
  name: string,
  options: SearchIndexOptions<Document> & DefaultEncoding,
  ...none: OnlyIfStoringChanges<Document>
): SearchIndex<AsStored<Document>, Document>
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
  const { language, match = 'best', generation = 1, shards = 1, copies = 1, confirmedBy } = options
  if (language !== undefined) requireOneOf(`language of ${subject}`, language, searchLanguages)
  requireOneOf(`match of ${subject}`, match, ['all', 'best'])
  requireInteger(`shards of ${subject}`, shards, 1, 64)
  requireInteger(`copies of ${subject}`, copies, 1, 5)
  requireInteger(`generation of ${subject}`, generation, 1, generationMax)
  if (confirmedBy !== undefined) requireInteger(`confirmedBy of ${subject}`, confirmedBy, 1, copies)
  const isEncrypted = node.encryption.isOn
  const layout = { format: currentFormat, fields, language, shards, copies, isEncrypted } as const
  const values = versionedValues<unknown>(`a document of "${name}"`, options)
  const source = resolveSource(node, subject, options.source)
  const defined = { name, generation, layout, confirmedBy, values, source }
  const index = node.part('searchIndex', name, options, () => createIndexPart(node, defined, match))
  return index as SearchIndex<Document>
}

function requireName(subject: string, name: string, lengthMax: number): void {
  requireText(subject, name, lengthMax)
  requireStorable(subject, name, lengthMax)
}
