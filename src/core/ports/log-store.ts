/**
 * Partitioned, append-only logs with consumer groups. Unlike a queue, a log keeps its entries until their retention ends, and
 * each group has its own checkpoints.
 *
 * Guaranteed:
 * - Once `append` has resolved, every reader of the partition sees the entry. None is skipped, even with concurrent writers.
 * - All readers see the same order. Entries with the same key are in one partition, in append order.
 * - A partition belongs to one member of a group at a time, and a member that has lost it can no longer commit.
 *
 * Not guaranteed:
 * - That an entry is stored or read only once. It may be appended again after an unknown outcome, and uncommitted entries are
 *   read again. Use its `id` to detect duplicates.
 * - Order across partitions, or between overlapping transactions.
 *
 * A log has no retries, delays or dead letters; topics add them with records and a queue. Durations are whole milliseconds.
 * Text and errors are as in `QueueStore`.
 */

import type { OutageReports } from './data/outage-reports.ts'
import type { HoldsValues } from './data/stored-values.ts'

export interface LogStore extends HoldsValues {
  readonly capabilities: LogCapabilities

  /**
   * Creates the log if needed, and applies the given settings. Omitted ones stay unchanged. Idempotent. The partition count of
   * an existing log never changes, because keys would move to other partitions.
   * @returns the settings in effect.
   */
  declare(log: string, settings: Partial<LogShape>): Promise<LogShape>

  /**
   * Appends an entry. Calls in one tick of the event loop are batched, and keep their order within a key, awaited or not, as
   * long as none fails.
   * @returns its position, or `undefined` if the engine does not report it.
   * @throws {OutcomeUnknownError} it may be stored. Append it again with the same id, so that readers can drop the duplicate.
   */
  append(log: string, entry: LogEntry): Promise<Position | undefined>

  /**
   * Reads one partition without belonging to a group.
   * @param after the position of the last entry that is known already, or an end of the log.
   * @throws {OutcomeUnknownError} never: reading changes nothing.
   */
  read(
    log: string,
    partition: number,
    after: Position | 'oldest' | 'newest',
    page: ReadPage,
  ): Promise<LogPage>

  /**
   * For a reader that stores its own position, before it reads. If the engine has lost entries and may give their positions to
   * new ones, it reports `groupRewound` and moves the reader back, but never before a surviving entry that it has read. It waits
   * five seconds for a partition that ends before the position, because a replica may lag. Absent on engines that reuse no position.
   */
  resume?(log: string, partition: number, reader: StoredReader): Promise<ResumedReader>

  /**
   * Finds the position of a point in time, for a replay.
   * @param time by the store's clock. A future time counts as now.
   * @returns the position before the first entry appended at `time` or later. It may be earlier by the duration of overlapping
   * transactions, but never later.
   */
  at(log: string, partition: number, time: Date): Promise<Position>

  /**
   * Joins a consumer group. Partitions are assigned as evenly as possible, and rebalanced whenever a member joins, leaves or
   * misses its heartbeats.
   * @param work is called concurrently for each assigned partition. When `partition.revoked` aborts, it should commit its
   * progress and return; the next owner waits up to `ttlMs` for that. If it returns or throws earlier, the partition is
   * reassigned after a pause.
   */
  join(
    log: string,
    group: string,
    options: JoinOptions,
    work: (partition: Partition) => Promise<void>,
  ): Membership

  /**
   * After a restore: moves all positions above those that the lost commits had. Groups keep their place. Absent where the
   * engine notices a restore by itself. No reader or writer may run.
   */
  advancePositions?(): Promise<void>

  /**
   * After `holdfast move`: the position that a position of the former engine has here. Other methods refuse a position in another
   * engine's format. One in this engine's format has kept its meaning, and is returned as it is.
   * @returns the start of the partition if it covers no retained entry. Absent on engines that `holdfast move` cannot write to.
   */
  translate?(log: string, partition: number, position: Position): Promise<Position>

  /** Asks the engine how many partitions the log has now. Absent on engines where an operator cannot add any. */
  countPartitions?(log: string): Promise<number>

  /** Whether the driver maps this log to one that other programs own. Its entries are not encrypted. */
  isExisting?(log: string): boolean

  /**
   * Forgets a group and its checkpoints, so that it holds no entries back. It must have no members. Idempotent.
   * @throws {CapabilityMissingError} the group belongs to a broker.
   */
  deleteGroup?(log: string, group: string): Promise<void>

  /**
   * Sets the listener that learns, whenever this process applies the retention, which groups with `keepUnread` are furthest
   * behind. Absent where a broker applies the retention.
   */
  onBacklog?(log: string, listener: (backlog: GroupBacklog) => void): void

  /** Returns the lag of a group. Every engine must support it, because alerts and autoscaling use it. */
  stats(log: string, group: string): Promise<GroupStats>
}

/**
 * The position of an entry in its partition: an opaque string of at most 100 characters that sorts in entry order, such as a
 * zero-padded offset.
 */
export type Position = string

export interface LogShape {
  /** Limits how many members of a group can work concurrently. 1 to 1_000. Default 16. */
  readonly partitions: number
  /**
   * How long entries are kept at least. A later reader misses them, unless its group has `keepUnread`.
   * 1_000 to 315_576_000_000 (ten years).
   * Default 604_800_000 (7 days).
   */
  readonly retainMs: number
  /**
   * How many entries a partition keeps, however young they are: the oldest go first. A soft limit that is checked
   * periodically, so bursts may exceed it. 1 to 1_000_000_000. Default 10_000_000.
   */
  readonly lengthMax: number
}

export interface LogEntry {
  /** Lets readers detect duplicates. 1 to 200 characters. */
  readonly id: string
  /** Entries of one key keep their order. 1 to 200 characters. Absent: any partition, the same for the same id. */
  readonly key?: string
  /** Usually JSON. At most 262_144 characters. */
  readonly body: string
  /** At most 32 pairs, 8_192 characters together. */
  readonly headers?: Readonly<Record<string, string>>
}

export interface StoredEntry extends LogEntry {
  readonly position: Position
  /** The approximate time of the append, by the store's clock. Use `position` for ordering. */
  readonly appendedAtMs: number
  /** Its positions on the engines from which `holdfast move` has brought it. */
  readonly formerPositions?: readonly Position[]
}

export interface ReadPage {
  /** The maximum number of entries, 1 to 1_000. */
  readonly limit: number
  /**
   * The page ends with the entry at which the bodies and headers reach this size, in characters or bytes. So a page with fewer than
   * `limit` entries need not be the last. 1 to 100_000_000. Default 1_048_576.
   */
  readonly sizeMax?: number
  /** For a reader of many partitions whose memory is shared. */
  readonly admission?: PageAdmission
  /** If there is nothing yet, wait this long for the first entry. 0 to 30_000. Default 0. */
  readonly waitMs?: number
  /** Ends the waiting with an empty page. */
  readonly signal?: AbortSignal
}

/** Reserves memory only while a request is under way, so that a read that waits for entries holds none. */
export interface PageAdmission {
  /**
   * Called before a request that is likely to return entries.
   * @returns the `sizeMax` of that request, or 0 to end the read with an empty page.
   */
  reserve(): number | Promise<number>
  /** Called if the request has returned no entries. Otherwise the caller ends the reservation. */
  release(): void
}

export interface LogPage {
  readonly entries: readonly StoredEntry[]
  /**
   * Pass it as `after` to continue. It never moves back or skips an unread entry, but an empty page can advance it past
   * removed entries.
   */
  readonly next: Position
  /** Entries between `after` and the first one here had outlived `retainMs` or `lengthMax`, and are gone. */
  readonly missed: boolean
  /**
   * The page is empty, but entries wait behind an open transaction or a quota. A read with `waitMs` sets it only after that
   * has lasted ten seconds, and then ends early.
   */
  readonly isHeldBack?: boolean
}

/** Shows whether a partition still has the entries that a reader has read. Store it with the reader's position. */
export interface ReaderMark {
  /** That of the last entry that was read. */
  readonly position: Position
  /** That of the same entry. */
  readonly appendedAtMs: number
  /** The highest `appendedAtMs` of all entries that were read. */
  readonly latestMs: number
}

export interface StoredReader {
  /** Names the reader in events. */
  readonly name: string
  readonly after: Position | 'oldest'
  /** Without it, a loss is noticed only while the partition ends before `after`, and the reader continues at that end. */
  readonly mark?: ReaderMark | undefined
}

export interface ResumedReader {
  /** Where to continue. It differs from the stored position only after a loss. */
  readonly after: Position | 'oldest'
  /** The mark for `after`. */
  readonly mark: ReaderMark
  /** After a loss, the times of the entries do not prove that all those before `after` were read. */
  readonly mayHaveSkipped: boolean
  /**
   * Call it with each page that was read after `after`, before using its entries.
   * @throws {UnavailableError} the engine has lost entries since. After any error, resume from the stored position.
   */
  verify(after: Position | 'oldest', page: LogPage): Promise<void>
}

export interface JoinOptions {
  /** How long a member keeps its partitions without a heartbeat. `ttlMinMs` to 86_400_000. */
  readonly ttlMs: number
  /** Where a new group begins; a `Date` as `at` finds it. Default `oldest`. */
  readonly begin?: 'oldest' | 'newest' | Date
  /**
   * For a caller that cannot wait for `joined` without limit. If the store has not found the end of the log by `untilMs`, a
   * group with `begin: 'newest'` begins where the end was at `sinceMs`. Both are times of the monotonic clock.
   */
  readonly waiting?: { readonly sinceMs: number; readonly untilMs: number }
  /**
   * Keeps what the group has not read beyond `retainMs`, up to `lengthMax`, also while it has no members. The latest member to
   * join decides. A broker applies its retention regardless. Default `false`.
   */
  readonly keepUnread?: boolean
  /** Notified when heartbeats fail or hang, and when they recover. */
  readonly outage?: OutageReports | undefined
}

export interface Partition {
  readonly number: number
  /** Aborts when the partition is being reassigned or is lost, or after `leave`. Finish the work in progress. */
  readonly revoked: AbortSignal
  /** Aborts when another member may own the partition, and never before `revoked`. Abandon the work in progress. */
  readonly lost: AbortSignal
  /** Reads the next page. The first read starts after the group's checkpoint. */
  read(page: ReadPage): Promise<LogPage>
  /**
   * Advances the group's checkpoint to `position`. It is idempotent and never moves back. A crash of the engine may lose the
   * latest commits.
   * @returns `false` if this member has lost the partition. Nothing was changed, and the next owner repeats the uncommitted
   * entries.
   */
  commit(position: Position): Promise<boolean>
}

export interface Membership {
  /** Resolves when the group counts this member: with `begin: 'newest'`, what is appended from then on is read. */
  readonly joined: Promise<void>
  /**
   * Revokes all partitions, waits for `work`, and lets the others have them at once. Safe to repeat.
   * @param drained a driver that can do so renews the partitions with running work until this aborts, and so beyond `ttlMs`.
   */
  leave(drained?: AbortSignal): Promise<void>
}

export interface GroupStats {
  /** The number of entries after the group's checkpoints. Counting them may take linear time. */
  readonly waiting: number
  /** How long the oldest of them has been there. 0 if there is none. */
  readonly oldestMs: number
  readonly members: number
}

export interface GroupBacklog {
  readonly group: string
  readonly partition: number
  /** The approximate time of the first entry that the group has not read. */
  readonly unreadSinceMs: number
  /** Entries that it had not read are gone. */
  readonly missed: boolean
}

export interface LogCapabilities {
  readonly ttlMinMs: number
  /**
   * Which entries an open transaction holds back. With `own`, readers are not delayed. With `all`, readers wait where it began
   * so that they skip nothing; monitor its age.
   */
  readonly openTransactions: 'own' | 'all'
  /** `refused`: the engine cannot count entries, so `declare` refuses a `lengthMax`. Absent: it can. */
  readonly lengthMax?: 'refused'
  /** Describes the failures that a resolved `append` survives. */
  readonly durability: string
}
