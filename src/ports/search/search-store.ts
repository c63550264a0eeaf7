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
}

export interface SearchCapabilities {
  /**
   * The engine shards, replicates and ranks by itself. Replica 0 of shard 0 then represents the whole index, and has neither
   * `statistics` nor `replication`.
   */
  readonly distributes: boolean
  /** How many replicas of a shard can fail independently. */
  readonly copiesMax: number
}

export interface ShardDefinition {
  readonly index: string
  /** A readable description of the settings that all processes of an index must share. */
  readonly layout: string
  readonly shards: number
  readonly copies: number
  /** Both count from 0. */
  readonly shard: number
  readonly copy: number
}

export interface SearchShard {
  /**
   * Writes a document. Calls in one tick of the event loop are batched.
   * @returns `undefined` if this write wins, and otherwise the winning version.
   */
  apply(document: IndexedDocument): Promise<number | undefined>
  /** Returns the counts that are needed to score these words across shards. */
  statistics?(words: readonly string[]): Promise<ShardStatistics>
  /** Returns the top hits by descending score, and then by the UTF-8 bytes of their ids. */
  query(query: ShardQuery): Promise<ShardAnswer>
  /** In any order, without those that are absent or deleted. */
  fetch(ids: readonly string[]): Promise<readonly StoredDocument[]>
  /** Any `limit` of the documents that have all these values, unranked. It saves the round trip between `query` and `fetch`. */
  lookup?(equal: SearchConditions['equal'], limit: number): Promise<readonly StoredDocument[]>
  readonly replication?: ShardReplication
}

export interface StoredDocument {
  /** 1 to 128 characters. */
  readonly id: string
  /** About microseconds since 1970. Between equal versions, shards with `replication` keep the larger body. */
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
  /** For filters and facets: different keywords, or one number. A field is named by ASCII letters, digits and `_`. */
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

/** A document matches if it meets all of these. */
export interface SearchConditions {
  readonly words: readonly string[]
  /** Another spelling of `words`. A document that has all of these matches too, and is scored as if it had `words`. */
  readonly otherWords?: readonly string[]
  /** Each phrase in one or more spellings, with its words joined by spaces. A passage must contain one of them. */
  readonly phrases?: readonly (readonly string[])[]
  readonly equal: readonly (readonly [field: string, value: FieldValue])[]
  readonly ranges: readonly (readonly [field: string, min: number, max: number])[]
}

export interface ShardQuery extends SearchConditions {
  readonly ranking: Ranking
  readonly facets: readonly string[]
  /** If a facet has more values, an arbitrary subset of this size is counted. */
  readonly facetValuesMax: number
  readonly limit: number
  /** Only hits that rank behind this one. `total` and facets still count all. */
  readonly after?: Pick<ShardHit, 'id' | 'score'> | undefined
}

export interface ShardHit {
  readonly id: string
  readonly score: number
  readonly version: number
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
