/**
 * The durable storage of a member: a write-ahead log for votes and entries, and snapshot files for the state. After a failed
 * write the state of the disk is unknown, and the member stops.
 */

import type { Configuration, MemberId, SnapshotMark } from '../../../raft/log/entry.ts'
import type { RaftWrite, RestoredState } from '../../../raft/types.ts'

export interface RaftStorage {
  readonly restored: RestoredState
  /** A random id of 1 to 64 characters, chosen when the folder was new. A wiped disk gets another. */
  readonly diskId: string
  /** Pieces of the newest whole snapshot, to restore the machine from; `undefined` if there is none. */
  readSnapshot(): Promise<StoredSnapshot | undefined>
  /**
   * Makes these writes durable together, with one sync (none if none asks for it). Calls must not overlap.
   * @throws {UnavailableError} the disk is full: nothing was written, the member may hand over and stop.
   * @throws {OutcomeUnknownError} a write or sync failed part way. The storage refuses all after it.
   * @throws {InvalidArgumentError} the entries leave a gap: nothing was written.
   */
  write(batch: readonly RaftWrite[]): Promise<void>
  /**
   * Writes a snapshot beside the old one and puts it in its place once it is durable and checked. One that
   * is not newer than the last is ignored.
   * @throws {UnavailableError} the old one is still in place. @throws {OutcomeUnknownError} either is.
   */
  saveSnapshot(mark: SnapshotMark, pieces: Iterable<Uint8Array>): Promise<void>
  /**
   * Receives a snapshot in chunks. A second call with the same mark resumes the transfer and invalidates the earlier receiver.
   * Another mark starts over.
   */
  receiveSnapshot(mark: SnapshotMark): Promise<SnapshotReceiver>
  /**
   * Whole segments of the log below `keepFrom` may go.
   * @throws {InvalidArgumentError} no snapshot at `mark` or later is in place, or `keepFrom` is behind it.
   */
  compact(mark: SnapshotMark, keepFrom: number): Promise<void>
  /** After an installed snapshot: the log is what follows `mark` if it agrees there, else empty. */
  resetLog(mark: SnapshotMark): Promise<void>
  /** The size of the log on disk. */
  sizeBytes(): number
  close(): Promise<void>
}

export interface StoredSnapshot {
  readonly mark: SnapshotMark
  readonly sizeBytes: number
  /** The bytes at a position, at most `length`; checked against the stored checksums. */
  readAt(position: number, length: number): Promise<Uint8Array>
  /** Reads the pieces that the machine gave. Only the end of the iteration proves that the snapshot is whole. */
  pieces(): AsyncIterable<Uint8Array>
  close(): Promise<void>
}

export interface SnapshotReceiver {
  /** The offset at which the transfer resumes. */
  readonly position: number
  /** @throws {CorruptDataError} it does not fit to what is here: all of it is dropped, start over. */
  accept(position: number, bytes: Uint8Array): Promise<void>
  /**
   * Checks the whole and makes it durable, but not yet the member's own: see `adopt`.
   * @throws {CorruptDataError} it is dropped.
   */
  finish(sizeBytes: number): Promise<void>
  /**
   * Installs the snapshot and resets the log as `resetLog` does, atomically across crashes. A snapshot older than the member's
   * own is discarded.
   */
  adopt(): Promise<void>
  /** Discards the received data. Do not call it for a lost connection, after which the transfer can resume. */
  abandon(): Promise<void>
}

export interface RaftStorageOptions {
  /** A folder of its own. */
  readonly folder: string
  readonly id: MemberId
  /** For an empty folder: the first configuration, the same on every first member. */
  readonly bootstrap: Configuration
  /** Default 67_108_864. */
  readonly segmentBytes?: number
}
