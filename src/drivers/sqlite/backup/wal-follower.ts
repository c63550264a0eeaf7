/**
 * Log shipping for SQLite: copies each committed frame of the write-ahead log before SQLite can overwrite it.
 *
 * SQLite overwrites no frame that was committed after an open read transaction began. The follower therefore keeps one open at
 * all times, and ends it only after the next has begun and all frames up to then are copied. The log can restart once a
 * checkpoint has reached its end. On a database that is never idle, that requires the write lock for one checkpoint.
 */
import { StoreBusyError } from '../../../core/errors/errors.ts'
import { primaryCode } from '../../../core/runtime/sqlite/sql-failure.ts'
import { type SyncDatabase, sqliteCodes } from '../../../core/runtime/sqlite/sqlite.ts'
import type { PageRecord } from './page-log.ts'
import { openWalFiles, type WalIndex } from './wal-files.ts'

export interface WalFollower {
  /** Copies what was committed since the last sample, and keeps the log short. */
  poll(): void
  /**
   * Copies the new commits, and writes a record even if there are none.
   * @returns the time of that record.
   */
  mark(): number
}

/** Frames between two checkpoints, as by SQLite's default. */
const checkpointFrames = 1_000
/** Writers wait for a checkpoint only when the log is this long. */
const blockingFrames = 4_000
const neverNotified = new Int32Array(new SharedArrayBuffer(4))
const recordBytesMax = 2 ** 20

export function createWalFollower(
  path: string,
  connect: () => SyncDatabase,
  write: (record: PageRecord) => void,
): WalFollower {
  /** `reader` holds the open read transaction. `spare` begins the next one, and then the two swap. */
  let reader = connect()
  let spare = connect()
  const writer = connect()
  writer.exec('PRAGMA busy_timeout = 0')
  const beginReading = 'BEGIN; PRAGMA schema_version'
  reader.exec(beginReading)
  const pageBytes = Number(reader.prepare('PRAGMA page_size').run([]).rows[0]?.page_size)
  const files = openWalFiles(path, pageBytes)
  /** The salt changes when the log restarts. `copied` counts the frames of the current log that are dealt with. */
  let { salt, checkpointed: copied } = readIndex()
  /** The commits of the next sample were made after `afterMs`, and before the `seenMs` at which it reads the index. */
  let afterMs = 0
  let seenMs = 0
  /** The value of `copied` at the last checkpoint. */
  let lastCheckpoint = 0
  let logState = ''
  /** The state of the log just before the reader began. */
  let readerState = ''

  function readIndex(): WalIndex {
    for (const endMs = performance.now() + 10_000; performance.now() < endMs;) {
      const index = files.readIndex()
      if (index) return index
      // SQLite waits for the writer, or repairs what it left when it died.
      unlessBusy(() => writer.exec('PRAGMA schema_version'))
    }
    throw new StoreBusyError(`a writer has left "${path}-shm" half written for 10 seconds`)
  }

  /** Copies the frames that were committed since the last sample. */
  function sample(): void {
    const beforeMs = Date.now()
    const { frames, checkpointed, databasePages, salt: currentSalt } = readIndex()
    seenMs = Math.max(seenMs, Date.now())
    if (currentSalt !== salt) {
      salt = currentSalt
      copied = 0
      lastCheckpoint = 0
    }
    logState = `${salt}/${frames}/${checkpointed === frames}`
    while (copied < frames) {
      const count = Math.min(frames - copied, recordBytesMax / pageBytes)
      const pages = [...files.readPages(salt, copied, count)]
      write({ afterMs, seenMs, pageBytes, databasePages, pages })
      copied += count
    }
    afterMs = beforeMs
  }

  function advanceReader(): void {
    readerState = logState
    spare.exec(beginReading)
    sample()
    reader.exec('COMMIT')
    const ended = reader
    reader = spare
    spare = ended
  }

  /**
   * A checkpoint cannot pass an open reader, so the reader moves to the end first. It moves again afterwards, so that
   * the log can restart.
   */
  function checkpoint(): void {
    advanceReader()
    // Busy means that a writer runs a checkpoint of its own, which stops short of the end.
    const passive = spare.prepare('PRAGMA wal_checkpoint(PASSIVE)')
    retryBriefly(() => Number(passive.run([]).rows[0]?.busy) === 0)
    advanceReader()
    lastCheckpoint = copied
  }

  function blockingCheckpoint(): void {
    if (!retryBriefly(() => unlessBusy(() => writer.exec('BEGIN IMMEDIATE')))) return
    try {
      checkpoint()
    } finally {
      writer.exec('ROLLBACK')
    }
  }

  return {
    poll() {
      sample()
      // A user's checkpoint waits for readers to reach the end of the log. To restart the log, it also waits for them to stop
      // using it. A reader that begins after a complete checkpoint reads only the database file.
      if (logState !== readerState) advanceReader()
      if (copied - lastCheckpoint < checkpointFrames) return
      checkpoint()
      if (copied >= blockingFrames) blockingCheckpoint()
    },
    mark() {
      sample()
      // A restore leaves out the samples of its own millisecond, so the mark must lie in a later one.
      while (Date.now() === seenMs) Atomics.wait(neverNotified, 0, 0, 1)
      sample()
      write({ afterMs, seenMs, pageBytes, databasePages: 0, pages: [] })
      return seenMs
    },
  }
}

/** Tries for about 50 ms. A busy writer frees its locks for microseconds, which SQLite's own waiting sleeps through. */
function retryBriefly(attempt: () => boolean): boolean {
  for (let tries = 0; tries < 300; tries += 1) {
    if (attempt()) return true
    Atomics.wait(neverNotified, 0, 0, 0.1)
  }
  return false
}

function unlessBusy(attempt: () => void): boolean {
  try {
    attempt()
    return true
  } catch (cause) {
    if (primaryCode(cause) === sqliteCodes.busy) return false
    throw cause
  }
}
