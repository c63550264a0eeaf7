/**
 * A namespace on one engine, opened for `holdfast move` as its source or its target. Only `prepare` and writes change the store.
 */
import type { Collection, TransferItem } from './collection.ts'

/** Named after their ports. */
export type CollectionKind = 'jobs' | 'queues' | 'logs' | 'records'

export type Collections = { readonly [Kind in CollectionKind]?: Collection<TransferItem> }

export interface Transfer {
  /** `names` works at any time; `read` and `write` need `prepare`. */
  readonly collections: Collections
  /** Creates or migrates the file, tables and marks of these kinds. */
  prepare(kinds: readonly CollectionKind[]): Promise<void>
  close(): Promise<void>
}
