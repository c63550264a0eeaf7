/**
 * A namespace on one engine, opened for `holdfast move` or `holdfast erase`. Only `prepare`, `swapMark`, `clear`, `erasure` and the
 * writes of collections change the store. The other calls also work on a store without tables.
 */
import type { DatabaseStore } from '../database-store.ts'
import type { SearchStore } from '../search/search-store.ts'
import type { Collection, TransferItem, TransferPage } from './collection.ts'
import type { ErasureAccess } from './erasure.ts'

/** Named after their ports. */
export type CollectionKind = 'jobs' | 'queues' | 'logs' | 'records'

export type Collections = { readonly [Kind in CollectionKind]?: Collection<TransferItem> }

export interface Transfer {
  /** `names`, and `read` of records, work at any time. The rest needs `prepare`. */
  readonly collections: Collections
  /** On SQL engines, for the tables that commit with the user's own. It needs `prepare`. */
  readonly database?: DatabaseStore
  /** Its indexes are in `database`. It needs `prepare`. */
  readonly search?: SearchStore
  readonly rates?: RateTransfer
  readonly erasure: ErasureAccess
  /** On engines without tables. */
  readonly keyspace?: Keyspace
  /** Equal for two addresses of one store. */
  readonly identity: string
  /** The largest text that it can store, where that is less than another engine may hold. */
  readonly valueBytesMax: { readonly [Kind in CollectionKind]?: number }
  /** Whether it can lose acknowledged writes of records, which some features refuse. Default: `false`. */
  readonly forgetsRecords?: boolean
  /** Lists the namespaces that have data in this store. */
  namespaces(): Promise<readonly string[]>
  /**
   * Only where queues and topics are stored as `namespace:name`, so that `names` may list those of another namespace. `activity`
   * and `clear` skip them.
   */
  foreignTest?(): Promise<ForeignTest>
  /** Lists signs of running processes in the namespace. Those of a crashed process remain until they expire. */
  activity(): Promise<readonly Activity[]>
  /** On a SQL server: whether another client may be connected to the database, and so be a process that `activity` misses. */
  hasOtherSessions?(): Promise<boolean>
  /** How long such a process can go on writing after the store has been marked. */
  readonly markValidMs?: number
  /** The store's clock. Fencing tokens, record versions and incarnations are at least `numbersPerMs` times this. */
  nowMs(): Promise<number>
  /** The highest stored fencing token, record version or incarnation, or 0. */
  highestNumber(): Promise<bigint>
  /** The ids that `RecordStore.add` remembers. It may include those of other namespaces. */
  additions(after: string | undefined): Promise<TransferPage<RememberedAddition>>
  /** Data of the namespace that no collection has. */
  leftovers(): Promise<readonly Leftover[]>
  /** The namespace's `MoveMark` as JSON. */
  readMark(): Promise<string | undefined>

  /** Creates or migrates the file, tables and marks of these kinds, and those that `swapMark` needs. */
  prepare(kinds: readonly CollectionKind[]): Promise<void>
  /** Compare-and-set. @returns whether the stored mark was `expected`. */
  swapMark(expected: string | undefined, next: string): Promise<boolean>
  /** Deletes the namespace's data of this kind. Safe to repeat after a crash. */
  clear(kind: CollectionKind): Promise<void>
  /** Deletes the records of one space, and the ids that it remembers. Safe to repeat after a crash. */
  clearSpace(space: string): Promise<void>
  /** Deletes the namespace's cache entries. */
  clearCache?(): Promise<void>
  /** Releases the resources of the transfer. */
  close(): Promise<void>
}

/** All keys of a namespace, for `holdfast uninstall`. */
export interface Keyspace {
  /** Scans the server, so its cost grows with all keys there. */
  count(): Promise<number>
  /** Safe to repeat after a crash. The mark of a move goes last. */
  delete(): Promise<void>
}

export type ForeignTest = (kind: CollectionKind, name: string) => boolean

export const numbersPerMs = 1_024n

export interface Activity {
  /** For messages: `a consumer of a queue`. */
  readonly what: string
  /** A running process shows as a new id, or as a later `endsAtMs`. */
  readonly id: string
  /** By the store's clock. Absent: it is an open connection, which ends with its process. */
  readonly endsAtMs?: number | undefined
}

export interface Leftover {
  /** For messages: `inbox entries`. */
  readonly what: string
  /** At most `leftoversCountedMax`. */
  readonly count: number
  /** The effect of not moving it, if that is more than a cold start. */
  readonly consequence?: string | undefined
}

export const leftoversCountedMax = 100_000

export const stepRecordsLeftover = 'results of transactional workflow steps'

/** A move copies these between SQL engines. */
export const markerLeftovers = {
  inbox: 'inbox entries',
  answer: 'transactional answers of idempotency keys',
  effects: 'effects of participants',
  sequence: 'gapless sequences',
} as const

/** A move of all ports copies these between SQL engines. */
export const tableLeftovers = {
  event: 'commits of event stores',
  publisher: 'checkpoints of event publishers',
  projection: 'checkpoints of projections',
  audit: 'audit log entries',
} as const

export const historyLeftover: Omit<Leftover, 'count'> = {
  what: 'history buckets of jobs and workflows',
  consequence: 'history() and the charts of the console start empty on the target',
}

export interface RecordItem extends TransferItem {
  readonly type: 'record'
  readonly key: string
  readonly value: string
  readonly dueAtMs?: number | undefined
  /** In decimal digits. The target stores it as it is. */
  readonly local: { readonly version: string }
}

export interface RememberedAddition {
  /** The result of `additionDigest`. */
  readonly digest: string
  readonly answer: string
  readonly expiresAtMs: number
}

export const ratesLeftover: Omit<Leftover, 'count'> = {
  what: 'counts and blocks of rate limits',
  consequence: 'keep this store as the engine of the port `rates`, or move that port too',
}

export interface RateTransfer {
  /** It may include items that have expired. */
  read(after: string | undefined): Promise<TransferPage<RateItem>>
  /** Stores items with distinct keys. Where a key exists, the later expiry wins. */
  write(items: readonly RateItem[]): Promise<void>
  /** Deletes the items. */
  clear(): Promise<void>
}

/** A stored limit, block or hit counter. A frozen counter has the end of its window in `previous`. */
export interface RateItem {
  readonly kind: 'bucket' | 'window' | 'block' | 'counter'
  readonly key: string
  readonly atMs: number
  readonly used: number
  readonly previous: number
  readonly everyMs: number
  readonly expiresAtMs: number
}
