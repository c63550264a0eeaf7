/**
 * LogStore keeps what happened, in order, for everybody who wants to read it: now, later, or again.
 * A queue forgets a message when one consumer is done with it; a log forgets nothing before its time,
 * and each group of readers remembers by itself how far it has come.
 *
 * Guaranteed: once `append` has resolved, every reader of that partition meets the entry, and none is
 * passed over, also while other writers are still at work; all readers meet them in the same order;
 * entries of one key lie in one partition, in the order appended; a partition belongs to one member of a
 * group at a time, and who lost it can no longer commit.
 * Not guaranteed: that an entry is there once, or read once. It may be appended again after an unknown
 * outcome, and what was read but not committed is read again. Its `id` tells. Nor an order across
 * partitions, or between transactions that overlapped.
 * Nor does a log know failed attempts, delays or dead letters: topics add them over records and a queue.
 *
 * Durations are whole milliseconds; text and errors are as in `QueueStore`.
 */

import type { OutageReports } from './data/outage-reports.ts'
import type { HoldsValues } from './data/stored-values.ts'

export interface LogStore extends HoldsValues {
  readonly capabilities: LogCapabilities

  /**
   * Makes the log if there is none, and moves its settings towards `wanted`; what is absent stays as it is.
   * Idempotent. The number of partitions of an existing log is not changed: that would tear keys from their history.
   * @returns the shape that holds now.
   */
  declare(log: string, wanted: Partial<LogShape>): Promise<LogShape>

  /**
   * Adds one entry. Calls made in one turn of the event loop travel together, and keep their order
   * within a key, awaited or not, as long as none of them fails.
   * @returns its position. `undefined` where the engine does not tell.
   * @throws {OutcomeUnknownError} it may be there. Append it again with the same id; readers drop the second.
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
   * Finds a moment in a partition, to read again from there.
   * @param time by the store's clock. One that is still to come counts as now.
   * @returns the position before the first entry that was appended at `time` or later; it may lie earlier by what
   * transactions that overlapped took, never later.
   */
  at(log: string, partition: number, time: Date): Promise<Position>

  /**
   * Shares out the partitions among all members of `group`, as evenly as their number allows, and rebalances
   * whenever a member joins, leaves or misses its heartbeats.
   * @param work is called for each partition given to this member, in parallel. When `part.revoked`
   * aborts it should commit what is done and return: another member waits for that, though no longer
   * than `ttlMs`. If it returns or throws by itself, the partition is reassigned, after a pause.
   */
  join(
    log: string,
    group: string,
    options: JoinOptions,
    work: (part: Partition) => Promise<void>,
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

  /** Whether the driver maps this log to one that other programs own. Its entries are not encrypted. */
  isExisting?(log: string): boolean

  /** How far a group is behind. On every engine: alerts and scaling stand on it. */
  stats(log: string, group: string): Promise<GroupStats>
}

/**
 * Where an entry lies in its partition. Text that sorts as the entries do, and means nothing else: a
 * padded offset, a time with a number, a transaction with a number. At most 100 characters.
 */
export type Position = string

export interface LogShape {
  /** 1 to 1_000. Default 16. As many members of a group can work at the same time. */
  readonly partitions: number
  /**
   * How long entries are kept at least. A reader that comes later misses them. 1_000 to 315_576_000_000 (ten years).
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
  /** 1 to 200 characters. For readers that must tell a repetition. */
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
  /** Wall time of the store. Close to when it was appended, and no order: that is the position's. */
  readonly appendedAtMs: number
  /** Its positions on the engines from which `holdfast move` has brought it. */
  readonly formerPositions?: readonly Position[]
}

export interface ReadPage {
  /** Entries at most, 1 to 1_000. */
  readonly limit: number
  /** If there is nothing yet, wait this long for the first entry. 0 to 30_000. Default 0. */
  readonly waitMs?: number
  /** Ends the waiting with an empty page. */
  readonly signal?: AbortSignal
}

export interface LogPage {
  readonly entries: readonly StoredEntry[]
  /**
   * Pass it as `after` to go on. Never before `after`, and never after an entry that is not in a page yet.
   * It can move without entries, past what was removed.
   */
  readonly next: Position
  /** Entries between `after` and the first one here had outlived `retainMs` or `lengthMax`, and are gone. */
  readonly missed: boolean
  /** The page is empty, but entries wait behind an open transaction or a quota. Said only of reads without `waitMs`. */
  readonly isHeldBack?: boolean
}

export interface JoinOptions {
  /** How long a silent member keeps its partitions. `ttlMinMs` to 86_400_000. */
  readonly ttlMs: number
  /** Where a new group begins; a `Date` as `at` finds it. Default `oldest`. */
  readonly begin?: 'oldest' | 'newest' | Date
  /** Is told when heartbeats fail or get no answer, and when they work again. */
  readonly outage?: OutageReports | undefined
}

export interface Partition {
  readonly number: number
  /** Aborts when the partition is wanted elsewhere, or lost, or `leave` was called: finish what you have begun. */
  readonly revoked: AbortSignal
  /** Aborts when others may have the partition: stop what you have begun. Never before `revoked`. */
  readonly lost: AbortSignal
  /** The next page of this partition: at first after the last commit, then after the page before. */
  read(page: ReadPage): Promise<LogPage>
  /**
   * Moves the checkpoint of the whole group: all up to `position` is done. Moves forward only. Repeating is safe.
   * After a breakdown of the engine itself the checkpoint may be a few moments old.
   * @returns `false` if the partition is no longer this member's: nothing was changed, and another one
   * repeats what was not committed.
   */
  commit(position: Position): Promise<boolean>
}

export interface Membership {
  /** Resolves when the group counts this member: with `begin: 'newest'`, what is appended from then on is read. */
  readonly joined: Promise<void>
  /** Revokes all partitions, waits for `work`, and lets the others have them at once. Safe to repeat. */
  leave(): Promise<void>
}

export interface GroupStats {
  /** Entries after the group's checkpoints. May cost what they are many. */
  readonly waiting: number
  /** How long the oldest of them has been there. 0 if there is none. */
  readonly oldestMs: number
  readonly members: number
}

export interface LogCapabilities {
  readonly ttlMinMs: number
  /**
   * What an open transaction does to readers. `own`: nothing. `all`: they wait at its beginning, so that
   * they pass nothing over; watch its age.
   */
  readonly openTransactions: 'own' | 'all'
  /** `refused`: the engine cannot count entries, so `declare` refuses a `lengthMax`. Absent: it can. */
  readonly lengthMax?: 'refused'
  /** What a resolved `append` survives, for people. */
  readonly durability: string
}
