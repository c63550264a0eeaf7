/**
 * The calls of a search index.
 */
import type { Waiting } from '../../core/ports/node.ts'
import type { FindOptions, Found } from './find.ts'
import type { SearchIndexStatus } from './lifecycle/status.ts'
import type { RowVersion } from './lifecycle/versions.ts'

export const generationMax = 1_000_000

/** 1 to 128 characters, or an integer, which stands for its digits. */
export type DocumentId = string | number | bigint

export interface SearchWriteOptions {
  /**
   * The version of the row: an integer, or a `Date`. The write is ignored if the id has had a higher one, or was deleted with the
   * same. Default: the write always takes effect.
   */
  readonly version?: RowVersion | undefined
}

export interface SearchReadyOptions extends Waiting {
  /** The time limit, 1 to 86_400_000. Default: none. */
  readonly timeoutMs?: number
}

export interface SearchDropOptions {
  /** Drops only this generation, which is not that of the definition. It takes about 8 seconds. Default: the whole index. */
  readonly generation?: number
}

export interface SearchIndex<Document, Input = Document> {
  /** Adds or replaces a document. Idempotent. Calls in one turn of the event loop share a commit. */
  set(id: DocumentId, document: Input, options?: SearchWriteOptions): Promise<void>
  /** Removes the document from the index. */
  delete(id: DocumentId, options?: SearchWriteOptions): Promise<void>
  /**
   * Finds the documents that match `text`, first those with all its words. Words in double quotes are a phrase, and must be adjacent and in
   * that order. An empty text matches every document, and one of only symbols matches none.
   * @param text up to 32 words and 1_000 characters.
   */
  find(text: string, options?: FindOptions<Document> | FindOptions<Input>): Promise<Found<Document>>
  /**
   * Waits until this process searches the generation of its definition. With `source`, it also waits for a running fill, and for
   * the changes that were committed before the call. If only other processes have `source`, it waits until they have filled that
   * generation or a higher one.
   */
  ready(options?: SearchReadyOptions): Promise<void>
  /** Reads the generations, the progress of a fill, and the lag behind the table. */
  status(): Promise<SearchIndexStatus>
  /** Deletes the index with all its documents. Idempotent. A later call, in any process, creates an empty one. */
  drop(options?: SearchDropOptions): Promise<void>
}
