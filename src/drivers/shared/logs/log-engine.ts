/**
 * The interface that a driver implements to offer `LogStore`. Each method is one round trip for a batch of requests. Waiting,
 * rebalancing and validation are the same for every engine, and are in the other files of this folder.
 */
import type {
  GroupStats,
  LogCapabilities,
  LogEntry,
  LogPage,
  LogShape,
  LogStore,
  Position,
  ResumedReader,
  StoredReader,
} from '../../../core/ports/log-store.ts'
import type { EntryMark, MarkedPartition } from './entry-marks.ts'
import type { TailGuard, TailGuardOptions } from './tail-guard.ts'

export interface LogEngine extends LogEntries, LogGroups {
  readonly capabilities: LogCapabilities
}

/** Stores and reads the entries. */
export interface LogEntries {
  /** Matches this engine's positions. `oldestPosition` is valid on every engine. */
  readonly positionPattern: RegExp
  /** Whether `holdfast move` can have brought its entries from another engine. */
  readonly isMoveTarget?: boolean
  /** The engine polls for all its logs together. It loses no notification, and heartbeats that begin together share a call. */
  readonly isPolled?: boolean
  declare(log: string, shape: Partial<LogShape>): Promise<LogShape>
  /** Reads the current count from the engine. It is needed only where operators can add partitions to a log in use. */
  countPartitions?(log: string): Promise<number>
  /** If this is absent or returns `undefined`, Holdfast's own mapping applies. */
  partitionOf?(log: string, entry: LogEntry, partitions: number): number | undefined
  isExisting?(log: string): boolean
  /** How many calls of `append` can be in flight and still be applied in order. */
  readonly appendsInFlight: number
  /** An `append` that throws `invalid-argument` has stored nothing, so its batch can be split. Default `false`. */
  readonly isAppendAtomic?: boolean
  /**
   * Stores the entries in order.
   * @returns their positions in the same order, as promises if partitions can fail separately.
   */
  append(
    log: string,
    entries: readonly PlacedEntry[],
  ): Promise<readonly (Position | Promise<Position>)[]>
  /** Responds in the order of the requests. */
  read(log: string, requests: readonly PageRequest[]): Promise<readonly PageResponse[]>
  /** @returns the position of the last entry. Later appends come after it. */
  newest(log: string, partition: number): Promise<Position>
  at(log: string, partition: number, timeMs: number): Promise<Position>
  /** Reads the clock by which the entries of a partition get their times. Absent where senders set them. */
  nowMs?(log: string, partition: number): Promise<number | undefined>
  /** For a group's partition. Present where the engine can lose entries and reuse their positions. */
  guardTail?(options: Omit<TailGuardOptions, 'broker' | 'context'>): TailGuard
  /** As in `LogStore`. Present with `guardTail`. */
  resume?(log: string, source: MarkedPartition, reader: StoredReader): Promise<ResumedReader>
  /** Deletes entries beyond the retention limits, or some of them if there are many. Age spares what a holder has not read. */
  sweep(log: string): Promise<void>
  /**
   * Notifications can be lost, late or spurious.
   * @returns a function that stops listening.
   */
  listen(log: string, listener: LogListener): () => void
}

/** Coordinates consumer groups. */
export interface LogGroups {
  /** Renews a member and its partitions, and assigns it free partitions up to its share. */
  heartbeat(log: string, group: string, request: HeartbeatRequest): Promise<HeartbeatResponse>
  /**
   * Each partition appears at most once.
   * @returns `false` for each checkpoint whose epoch is stale.
   */
  commit(log: string, group: string, commits: readonly Commit[]): Promise<readonly boolean[]>
  /** Moves the checkpoint back to `position` if the epoch is current, and ends that epoch. Needed with `guardTail`. */
  rewind?(log: string, group: string, to: Commit): Promise<void>
  /** Releases the partitions whose epoch is current, ends that epoch, and notifies the members. */
  release(log: string, group: string, claims: readonly PartitionClaim[]): Promise<void>
  /** Removes the member and notifies the others. The member releases its partitions separately. */
  leave(log: string, group: string, member: string): Promise<void>
  stats(log: string, group: string): Promise<GroupStats>
  /** Deletes the checkpoints of a group, which then is no holder. */
  deleteGroup(log: string, group: string): Promise<void>
  /** Absent where a broker applies the retention. */
  readonly holders?: LogHolders
}

/** The groups whose unread entries outlive `retainMs`. One that only release 0.6 has joined is not among them. */
export interface LogHolders {
  set(log: string, group: string, isHolder: boolean): Promise<void>
  /** One for each holder and partition. */
  checkpoints(log: string): Promise<readonly HolderCheckpoint[]>
}

export interface HolderCheckpoint {
  readonly group: string
  readonly partition: number
  /** `undefined`: the group has not opened the partition yet. */
  readonly position: Position | undefined
}

/** The position before the first entry, on every engine. */
export const oldestPosition: Position = '0'

export interface PlacedEntry {
  readonly partition: number
  readonly entry: LogEntry
}

export interface PageRequest {
  readonly partition: number
  readonly after: Position
  readonly limit: number
  /** As in `ReadPage`. */
  readonly sizeMax: number
}

export interface PageResponse extends LogPage {
  /** Some entries are not visible yet, because an older transaction is open. Its end causes no notification. */
  readonly isHeldBack?: boolean
  /** Nothing follows this page yet, so a reader can wait for a notification without reading an empty one. */
  readonly isLast?: boolean
}

/** A member's hold on one partition. The epoch is a fencing token that grows with each new holder. */
export interface PartitionClaim {
  readonly number: number
  readonly epoch: number
}

export interface Commit extends PartitionClaim {
  readonly position: Position
  /** See `TailGuard`. */
  readonly mark?: EntryMark | undefined
}

/** Where the new holder of a partition starts. */
export interface PartitionStart {
  /** The group's checkpoint or start position. */
  readonly position: Position | undefined
  readonly mark?: EntryMark | undefined
}

export interface HeartbeatRequest {
  readonly member: string
  readonly ttlMs: number
  readonly begin: 'oldest' | 'newest'
  /** With `newest`: the start of each partition, in place of its present end. */
  readonly starts?: readonly Position[]
  /** The partitions to renew. */
  readonly keeps: readonly PartitionClaim[]
  /** The partitions that the member is still working on but will release. They are not renewed. */
  readonly ends: readonly PartitionClaim[]
}

export interface HeartbeatResponse {
  /** How many partitions this member should hold. */
  readonly share: number
  /** The numbers of the partitions that were renewed. */
  readonly kept: readonly number[]
  /** Newly assigned partitions. */
  readonly taken: readonly (PartitionClaim & PartitionStart)[]
}

export interface LogListener {
  /** Without `partitions`, any partition may have new entries. */
  entries(partitions?: readonly number[]): void
  /** Without `group`, any group may have changed. */
  members(group?: string): void
}

export interface ClosableLogStore extends LogStore {
  /** Revokes all partitions at once and releases them to other processes. The client stays open. */
  close(): Promise<void>
}
