/**
 * Stores the shards of full-text indexes, finds documents by their words, and ranks them by BM25. The caller tokenizes text,
 * chooses shards and merges their results.
 *
 * Guaranteed: the write of an id with the highest version wins, whatever the order of arrival. A completed write is durable,
 * and every later query sees it. A score depends only on the document and the query's `ranking`. Not guaranteed: that two
 * calls see the same documents, or exact scores where the engine `distributes`.
 *
 * Errors are as in `QueueStore`. Every call is idempotent.
 */
export interface SearchStore {
  readonly capabilities: SearchCapabilities
  /**
   * Opens one replica of a shard, and creates it if needed. Open it again after a failure.
   * @throws {ConfigurationError} the index exists with another `layout`. Nothing was created.
   */
  open(definition: ShardDefinition): Promise<SearchShard>
  /**
   * Returns the `layout` with which an index is stored, and creates no index. Without it, indexes keep format 1.
   * @param copy a store of several engines then asks only the one that has this replica of shard 0.
   */
  layoutOf?(index: string, copy?: number): Promise<string | undefined>
  /** Removes an index with all its shards, if it exists. Calls on its open shards then fail as `unavailable`. */
  drop?(index: string): Promise<void>
}

export interface SearchCapabilities {
  /**
   * The engine shards, replicates and ranks by itself. Replica 0 of shard 0 then represents the whole index, and has no
   * `replication`.
   */
  readonly distributes: boolean
  /** How many replicas of a shard can fail independently. */
  readonly copiesMax: number
}

export interface ShardDefinition {
  readonly index: string
  /** A readable description of the settings that all processes of an index must share. If it begins with `format 2;`, numbers get a B-tree. */
  readonly layout: string
  readonly shards: number
  readonly copies: number
  /** Both count from 0. */
  readonly shard: number
  readonly copy: number
  /** `open` then fails as `unavailable` instead of creating the index, so that one that was dropped stays dropped. */
  readonly mustExist?: boolean
}

export interface SearchShard {
  /** With 2, `query` also obeys `text`, `anyOf`, `optionalWords` and `sort`, and counts the most frequent values of a facet. */
  readonly queryVersion?: 2
  /**
   * Writes a document. Calls in one tick of the event loop are batched.
   * @returns `undefined` if this write wins, and otherwise the winning version.
   */
  apply(document: IndexedDocument): Promise<number | undefined>
  /** Returns the counts that are needed to score these words across shards. That of a prefix is the sum over its words. */
  statistics?(words: readonly string[]): Promise<ShardStatistics>
  /** Returns the top hits by `sort`, then by descending score, and then by the UTF-8 bytes of their ids. */
  query(query: ShardQuery): Promise<ShardAnswer>
  /** In any order, without those that are absent or deleted. */
  fetch(ids: readonly string[]): Promise<readonly StoredDocument[]>
  /** Any `limit` of the documents that have all these values, unranked. It saves the round trip between `query` and `fetch`. */
  lookup?(equal: SearchConditions['equal'], limit: number): Promise<readonly StoredDocument[]>
  /** Returns documents, and the tombstones that the engine keeps, in the order of the UTF-8 bytes of their ids. */
  scan?(afterId: string | undefined, limit: number): Promise<readonly StoredDocument[]>
  readonly replication?: ShardReplication
}

/** Versions from this one on stand for the versions of a user's rows. They tell no time, so their tombstones never expire. */
export const rowVersionBase = 4_000_000_000_000_000

export interface StoredDocument {
  /** 1 to 128 characters. */
  readonly id: string
  /** About microseconds since 1970, or at least `rowVersionBase`. Between equal versions, shards with `replication` keep the larger body. */
  readonly version: number
  /** Empty: a tombstone, which has no words and no values. */
  readonly body: string
}

export type FieldValue = string | number

export interface IndexedDocument extends StoredDocument {
  /** Each as often as it occurs. 1 to 64 letters, digits and marks, in lower case. */
  readonly words: readonly string[]
  /** The rising indexes of the words, other than the first, that begin a new passage. No phrase spans two passages. */
  readonly breaks?: readonly number[]
  /** Further passages, only for phrases. Each is some of the `words`, joined by spaces. */
  readonly variants?: readonly string[]
  /** For filters and facets: different keywords or numbers, in ascending order. A field is named by ASCII letters, digits and `_`. */
  readonly values: Readonly<Record<string, readonly FieldValue[]>>
}

export interface ShardStatistics {
  readonly documents: number
  /** The words of all documents together. */
  readonly length: number
  /** The number of documents that contain each requested word. */
  readonly frequencies: readonly number[]
}

/** A score is the sum of `weight / (1 + (base + slope · length of the document) / occurrences)` over the words. */
export interface Ranking {
  readonly weights: readonly number[]
  readonly base: number
  readonly slope: number
}

/** A string is a word, a prefix of words if it ends in `*`, or a phrase if it has spaces. No list is empty. */
export type TextCondition =
  string | { readonly all: readonly TextCondition[] } | { readonly any: readonly TextCondition[] }

/** A document matches if it meets all of these. */
export interface SearchConditions {
  readonly words: readonly string[]
  /** Another spelling of `words`. A document that has all of these matches too, and is scored as if it had `words`. */
  readonly otherWords?: readonly string[]
  /** Each phrase in one or more spellings, with its words joined by spaces. A passage must contain one of them. */
  readonly phrases?: readonly (readonly string[])[]
  readonly text?: TextCondition
  readonly equal: readonly (readonly [field: string, value: FieldValue])[]
  /** The field has one of the values. No list is empty. */
  readonly anyOf?: readonly (readonly [field: string, values: readonly FieldValue[]])[]
  readonly ranges: readonly (readonly [field: string, min: number, max: number])[]
}

/** Ascending order uses a document's first value of the field, and descending order its last. Documents without one come last. */
export interface SortKey {
  readonly field: string
  readonly isNumeric: boolean
  readonly isDescending: boolean
}

export interface ShardQuery extends SearchConditions {
  /** Words and prefixes that add to the score of the documents that have them. Their weights follow those of `words`. */
  readonly optionalWords?: readonly string[]
  readonly ranking: Ranking
  readonly sort?: readonly SortKey[]
  /** The caller will fetch nearly all hits, so they may bring their bodies. */
  readonly wantsBodies?: boolean
  readonly facets: readonly string[]
  /** If a facet has more values, only this many are counted. */
  readonly facetValuesMax: number
  readonly limit: number
  /** Only hits that rank behind this one. `total` and facets still count all. */
  readonly after?: Pick<ShardHit, 'id' | 'score' | 'sortValues'> | undefined
}

export interface ShardHit {
  readonly id: string
  readonly score: number
  readonly version: number
  /** One for each key of `sort`. */
  readonly sortValues?: readonly (FieldValue | null)[]
  readonly body?: string
}

export interface ShardAnswer {
  readonly hits: readonly ShardHit[]
  readonly total: number
  /** In the order of the query. */
  readonly facets: readonly (readonly (readonly [value: FieldValue, count: number])[])[]
  /** Where the engine `distributes`: how many of its shards are not in this answer. */
  readonly shardsMissing?: number
}

/** Lets a replica catch up with another. Tombstones are kept for ten days. */
export interface ShardReplication {
  /** Generated when the replica is created, so a replica that has lost its data has a new id. */
  readonly id: string
  /** Returns the winning writes in the order in which this replica applied them. Positions start at 1. */
  changes(after: number, limit: number): Promise<readonly ShardChange[]>
  /** Returns the stored positions by name. */
  checkpoints(): Promise<Readonly<Record<string, number>>>
  /** Stores a position under a name. */
  setCheckpoint(name: string, position: number): Promise<void>
}

export interface ShardChange extends IndexedDocument {
  readonly position: number
}
