/**
 * A write-ahead log. Records are appended in groups with one sync each, and deleted from the front in whole segments.
 *
 * On a disk that honors `sync`, a synced record survives any crash together with all earlier ones, and no record appears that
 * was not appended. Unacknowledged records may survive, but only at the end and without gaps. Damage that a crash cannot
 * explain is an error and is never repaired; see `torn-tail.ts`.
 *
 * Corruption of the last group looks like a torn write until another record follows it or the log is closed.
 */

export interface WriteAheadLog {
  /**
   * Appends records. With `sync`, they and all earlier ones become durable. Without it, they survive a process crash but may
   * not survive a power loss. Calls run in sequence.
   * @throws {UnavailableError} Nothing was written: the disk is full (the log stays usable), or the log has failed or is
   * closed.
   * @throws {OutcomeUnknownError} A write or sync failed. The log must be reopened.
   */
  append(records: readonly Uint8Array[], options: { readonly sync: boolean }): Promise<void>
  /** The segment being written. */
  segment(): number
  /** Removes the segments below this number; never the one being written. */
  removeBefore(segment: number): Promise<void>
  /** The size of all segments on disk. */
  sizeBytes(): number
  /** Puts a mark at the end that proves the last group durable. Safe to repeat. */
  close(): Promise<void>
}

export interface LogOptions {
  /** A folder of its own. It is made if need be. */
  readonly folder: string
  /** 32 hex digits. Files of another log are refused as damage. */
  readonly logId: string
  /** A segment that would grow past this is followed by the next. 4_096 to 2^40; default 67_108_864. */
  readonly segmentBytes?: number
  /** Whether a missing log is an error. */
  readonly mustExist: boolean
  /**
   * The first record of each new segment: whatever must be known when all segments before it are gone.
   * Called when all that was acknowledged, and nothing else, has been `replay`ed or appended.
   */
  opening(): Uint8Array
  /** Receives every record in order, before `openLog` returns. It may keep the payload. */
  replay(record: ReplayedRecord): void
}

export interface ReplayedRecord {
  readonly kind: 'opening' | 'data'
  readonly payload: Uint8Array
  readonly segment: number
}
