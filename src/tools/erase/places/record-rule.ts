/**
 * What a rule for the records of a space gets and returns.
 */
import type { RecordStore, StoredRecord } from '../../../core/ports/record-store.ts'
import type { Erasure, Item } from '../erasure.ts'
import type { Obstacle } from '../reasons.ts'

export interface Match {
  readonly erasure: Erasure
  readonly records: RecordStore
  readonly space: string
  readonly record: StoredRecord
}

/** A deletion or a new value, which are written by version, or a change that checks versions itself. */
export type Change = { readonly value: string | undefined } | { run(): Promise<unknown> }

export interface RecordRule {
  describe(space: string, key: string): Item
  /** The part of a value that users have written. */
  payloadOf(value: string): string
  treat(match: Match): Promise<Change | Obstacle> | Change | Obstacle
}
