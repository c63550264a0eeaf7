/**
 * Detects that a broker has lost the tail of a partition, as in a power cut or a restore. It then gives new entries the offsets
 * that a reader has passed.
 *
 * The partition either ends before the reader's position, or has refilled. An offset cannot show the second case, so the
 * reader keeps a mark, the position and time of the last entry that it has read, and compares it with the entry that is there now.
 */
import type { LogPage, Position, ReadPage, StoredEntry } from '../../../core/ports/log-store.ts'
import { offsetOf, positionOf } from './offsets.ts'

/** Identifies an entry, even if another one gets its position later. */
export type EntryMark = Pick<StoredEntry, 'position' | 'appendedAtMs'>

/** The part of `OffsetLog` that a reader with a mark uses. */
export interface MarkedBroker {
  bounds(
    log: string,
    partitions: readonly number[],
  ): Promise<readonly { first: number; end: number }[]>
  offsetAt(log: string, partition: number, timeMs: number): Promise<number>
  isExisting?(log: string): boolean
  /** Absent where senders can set the times of entries. */
  readonly nowMs?: unknown
  dropCachedEntries?(): void
}

export interface MarkedPartition {
  readonly partition: number
  read(after: Position, page: ReadPage): Promise<LogPage>
}

/** No broker crashes, restarts and refills within this time, so a busy reader compares its mark only this often. */
export const trustForMs = 1_000
/** A replica that has just become the leader may lag. One that stays short for this long has lost entries. */
export const catchUpMs = 5_000

export const toMark = (entry: StoredEntry | undefined): EntryMark | undefined =>
  entry && { position: entry.position, appendedAtMs: entry.appendedAtMs }

/** Whether senders can set the times of the log's entries. */
export const hasForeignTimes = (broker: MarkedBroker, log: string): boolean =>
  broker.isExisting?.(log) === true && broker.nowMs === undefined

/**
 * Whether the entries up to `after` are no longer those that the reader has read. One that retention has removed proves nothing.
 * @throws {UnavailableError} the partition ends before them.
 */
export async function differsFromMark(
  source: MarkedPartition,
  mark: EntryMark,
  after: Position,
): Promise<boolean> {
  const marked = await entryAt(source, mark.position)
  if (marked !== undefined && marked.appendedAtMs !== mark.appendedAtMs) return true
  if (after <= mark.position) return false
  // The reader has seen only other subjects or aborted transactions since its mark.
  const next = await entryAfter(source, mark.position)
  return next !== undefined && next.position <= after
}

export async function entryAt(
  source: MarkedPartition,
  position: Position,
): Promise<StoredEntry | undefined> {
  const offset = offsetOf(position) - 1
  if (offset < 0) return undefined
  const entry = await entryAfter(source, positionOf(source.partition, offset))
  return entry?.position === position ? entry : undefined
}

async function entryAfter(
  source: MarkedPartition,
  position: Position,
): Promise<StoredEntry | undefined> {
  return (await source.read(position, { limit: 1, sizeMax: 1 })).entries[0]
}
