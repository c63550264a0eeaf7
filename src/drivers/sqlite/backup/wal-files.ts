/**
 * Reads SQLite's write-ahead log and its index, as https://sqlite.org/walformat.html describes them.
 *
 * The files are never closed: closing one would drop all locks that SQLite holds on it in this process.
 */
import { Buffer } from 'node:buffer'
import { openSync, readSync } from 'node:fs'
import { endianness } from 'node:os'
import { CorruptDataError, FormatTooNewError } from '../../../core/errors/errors.ts'

export interface WalIndex {
  /** Changes when the log begins again at its first frame. */
  readonly salt: bigint
  /** The last frame of the last commit. Frames count from 1. */
  readonly frames: number
  /** How many of them are in the database file. */
  readonly checkpointed: number
  readonly databasePages: number
}

export interface WalFiles {
  /** Returns `undefined` while a writer is changing the index. */
  readIndex(): WalIndex | undefined
  /** The last version of each page in these frames. */
  readPages(salt: bigint, after: number, count: number): Map<number, Uint8Array>
}

const indexVersion = 3_007_000
const walHeaderBytes = 32
const frameHeaderBytes = 24

export function readAt(file: number, position: number, length: number): Buffer {
  const bytes = Buffer.allocUnsafe(length)
  let done = 0
  while (done < length) {
    const count = readSync(file, bytes, done, length - done, position + done)
    if (count === 0) break
    done += count
  }
  return bytes.subarray(0, done)
}

export function openWalFiles(path: string, pageBytes: number): WalFiles {
  const shm = openSync(`${path}-shm`, 'r')
  const wal = openSync(`${path}-wal`, 'r')
  const frameBytes = frameHeaderBytes + pageBytes
  return {
    readIndex() {
      const header = readAt(shm, 0, 100)
      const isConsistent =
        header.subarray(0, 48).equals(header.subarray(48, 96)) && header[12] === 1
      if (!isConsistent || !header.equals(readAt(shm, 0, 100))) return undefined
      const word = (offset: number): number => header[`readUInt32${endianness()}`](offset)
      if (word(0) !== indexVersion) {
        throw new FormatTooNewError(
          `"${path}-shm" has version ${word(0)}; expected ${indexVersion}`,
        )
      }
      return {
        salt: header.readBigUInt64BE(32),
        frames: word(16),
        checkpointed: Math.min(word(96), word(16)),
        databasePages: word(20),
      }
    },
    readPages(salt, after, count) {
      const frames = readAt(wal, walHeaderBytes + after * frameBytes, count * frameBytes)
      const pages = new Map<number, Uint8Array>()
      for (let index = 0; index < count; index += 1) {
        const frame = frames.subarray(index * frameBytes, (index + 1) * frameBytes)
        if (frame.length < frameBytes || frame.readBigUInt64BE(8) !== salt) {
          throw new CorruptDataError(`frame ${after + index + 1} of "${path}-wal" is gone`)
        }
        pages.set(frame.readUInt32BE(0), frame.subarray(frameHeaderBytes))
      }
      return pages
    },
  }
}
