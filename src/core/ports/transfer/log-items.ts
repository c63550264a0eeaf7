/**
 * One log, as `holdfast move` copies it. The first page has only the `log`. Each later page is about one partition: first its
 * `partition`, then its entries in order, with each checkpoint right after the last entry that it covers. Members are left out.
 *
 * A target that has the position format of the source keeps the positions. Any other gives new ones, and stores the former ones
 * with each entry, for `LogStore.translate`.
 */
import type { LogEntry, LogShape, Position } from '../log-store.ts'
import type { TransferItem } from './collection.ts'

export type LogItem = LogHeadItem | PartitionItem | LogEntryItem | CheckpointItem

export interface LogHeadItem extends TransferItem, LogShape {
  readonly type: 'log'
  /** The groups whose unread entries the retention spares, sorted. */
  readonly holders: readonly string[]
}

export interface PartitionItem extends TransferItem {
  readonly type: 'partition'
  readonly partition: number
  /** The last entry that the retention has removed. */
  readonly local: { readonly removed?: Position | undefined }
}

export interface LogEntryItem extends TransferItem, LogEntry {
  readonly type: 'entry'
  readonly partition: number
  /** From 1, among the retained entries of the partition. */
  readonly sequence: number
  /** Raised to that of the entry before, if it was lower: only Postgres can store times out of order. */
  readonly appendedAtMs: number
  /** Its position in each format that it has had. */
  readonly local: { readonly positions: readonly Position[] }
}

export interface CheckpointItem extends TransferItem {
  readonly type: 'checkpoint'
  readonly partition: number
  readonly group: string
  /** How many retained entries it covers. `none`: the group has no checkpoint. `behind`: it has missed removed entries. */
  readonly covers: number | 'none' | 'behind'
}
