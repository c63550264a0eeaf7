/**
 * What `holdfast erase` needs of an engine besides its collections and ports. All of it is safe beside running processes.
 */
import type { Position } from '../log-store.ts'

export interface ErasureAccess {
  /** Deletes what is still stored of a record that has expired or was deleted, including its key. It leaves a live one. */
  purgeRecord(space: string, key: string): Promise<void>
  /** A group that has not read the entry goes on with the next one. */
  deleteLogEntry(log: string, partition: number, position: Position): Promise<void>
  /** The entries of all caches, also expired ones, and then their change logs. An item may come twice. */
  cacheItems(): AsyncIterable<CacheItem>
  /** Keeps only the last change of the space. A watcher that needs an earlier one drops all its copies. */
  trimCacheChanges(space: string): Promise<void>
  /** The keys chosen by users that no collection has. */
  otherKeys(): AsyncIterable<OtherKey>
}

export type CacheItem =
  | { readonly type: 'entry'; readonly space: string; readonly key: string; readonly value: string }
  /** `keys` is a JSON array. */
  | { readonly type: 'change'; readonly space: string; readonly keys: string }

export interface OtherKey {
  readonly feature: 'lock' | 'counter' | 'rate limit'
  readonly text: string
}
