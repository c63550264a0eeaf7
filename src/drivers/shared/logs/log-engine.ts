/**
 * Log engine: what a driver writes to offer `LogStore`. Each function is one round trip for all that one turn of the
 * event loop asks; waiting, sharing out and arguments are the same for every engine, and stand beside this file.
 */
import type {
  GroupStats,
  LogCapabilities,
  LogEntry,
  LogPage,
  LogShape,
  LogStore,
  Position,
} from '../../../ports/log-store.ts'

export interface LogEngine extends LogEntries, LogGroups {
  readonly capabilities: LogCapabilities
}

/** What lies in the log. */
export interface LogEntries {
  /** What a position of this engine looks like. `oldestPosition` is one on every engine. */
  readonly positionPattern: RegExp
  /** Whether `holdfast move` can have brought its entries from another engine. */
  readonly isMoveTarget?: boolean
  declare(log: string, wanted: Partial<LogShape>): Promise<LogShape>
  /** Asks the engine. Only where operators can add partitions to a log that is in use. */
  countPartitions?(log: string): Promise<number>
  /** Absent or `undefined`: Holdfast's own mapping. */
  partitionOf?(log: string, entry: LogEntry, partitions: number): number | undefined
  isExisting?(log: string): boolean
  /** How many calls of `append` may be under way and still take effect in their order. */
  readonly appendsInFlight: number
  /** An `append` that throws `invalid-argument` has stored nothing, so its batch can be split. Default `false`. */
  readonly isAppendAtomic?: boolean
  /** Stores them in this order. @returns their positions, in the same order; promises, where partitions fail separately. */
  append(
    log: string,
    entries: readonly PlacedEntry[],
  ): Promise<readonly (Position | Promise<Position>)[]>
  /** Answers in the order of the questions. */
  read(log: string, questions: readonly PageQuestion[]): Promise<readonly PageAnswer[]>
  /** @returns the position of the last entry: what comes later lies after it. */
  newest(log: string, partition: number): Promise<Position>
  at(log: string, partition: number, timeMs: number): Promise<Position>
  /** Removes what has outlived the shape; a part of it, if there is much. */
  sweep(log: string): Promise<void>
  /** Change notifications are hints: they can be lost, late or spurious. @returns ends it. */
  listen(log: string, listener: LogListener): () => void
}

/** Who reads it. */
export interface LogGroups {
  /** A sign of life of one member, in which it gets the partitions that it may have. */
  attend(log: string, group: string, request: Attendance): Promise<Attended>
  /** `false`: its epoch is over. Each partition stands here once. */
  commit(
    log: string,
    group: string,
    checkpoints: readonly (Holding & { readonly position: Position })[],
  ): Promise<readonly boolean[]>
  /** Gives back those whose epoch is not over, which ends it, and notifies the members. */
  release(log: string, group: string, holdings: readonly Holding[]): Promise<void>
  /** It counts no longer. What it still has is released by itself. Notifies the members. */
  leave(log: string, group: string, member: string): Promise<void>
  stats(log: string, group: string): Promise<GroupStats>
}

/** Where a history begins, on every engine. */
export const oldestPosition: Position = '0'

export interface PlacedEntry {
  readonly partition: number
  readonly entry: LogEntry
}

export interface PageQuestion {
  readonly partition: number
  readonly after: Position
  readonly limit: number
}

export interface PageAnswer extends LogPage {
  /** There are entries that cannot be shown yet, because an older transaction is open. Nobody notifies of its end. */
  readonly isHeldBack?: boolean
  /** Nothing follows this page yet, so a reader can wait for a notification without reading an empty one. */
  readonly isLast?: boolean
}

/** One partition in the hands of one member. The epoch grows with every holder. */
export interface Holding {
  readonly number: number
  readonly epoch: number
}

export interface Attendance {
  readonly member: string
  readonly ttlMs: number
  readonly begin: 'oldest' | 'newest'
  /** These it goes on with. */
  readonly keeps: readonly Holding[]
  /** These it still works on, but will give back: their time is not prolonged. */
  readonly ends: readonly Holding[]
}

export interface Attended {
  /** How many partitions are due to this member. */
  readonly share: number
  /** Numbers of those that it keeps. */
  readonly kept: readonly number[]
  /** New ones, with the group's checkpoint, or where the group begins. */
  readonly taken: readonly (Holding & { readonly position: Position | undefined })[]
}

export interface LogListener {
  /** Absent: any partition may have new entries. */
  entries(partitions?: readonly number[]): void
  /** Absent: any group may have changed. */
  members(group?: string): void
}

export interface ClosableLogStore extends LogStore {
  /** Takes all partitions from their members at once, and lets other processes have them. The client stays open. */
  close(): Promise<void>
}
