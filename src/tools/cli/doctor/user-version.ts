/**
 * The format version of an SQLite file (`PRAGMA user_version`), read without SQLite. It is on the first page, of
 * which the write-ahead log may have a newer copy (https://sqlite.org/fileformat2.html, sections 1.3 and 4).
 */
import { closeSync, existsSync, openSync, readSync } from 'node:fs'

const versionOffset = 60
const logHeaderBytes = 32
const frameHeaderBytes = 24

/** @returns 0 for a file without a version, or an empty one. */
export function readUserVersion(path: string): number {
  const inFile = withFile(path, (read) => read(versionOffset, 4)?.readUInt32BE(0))
  const log = `${path}-wal`
  return (existsSync(log) ? withFile(log, readVersionFromLog) : undefined) ?? inFile ?? 0
}

/** @returns `undefined` past the end. */
type Read = (position: number, length: number) => Buffer | undefined

function readVersionFromLog(read: Read): number | undefined {
  const header = read(0, logHeaderBytes)
  if (header === undefined) return undefined
  const frameBytes = frameHeaderBytes + header.readUInt32BE(8)
  const salts = header.subarray(16, 24)
  let committed: number | undefined
  let pending: number | undefined
  for (let position = logHeaderBytes; ; position += frameBytes) {
    const frame = read(position, frameHeaderBytes)
    // Frames from before the last reset of the log have different salts.
    if (frame === undefined || !frame.subarray(8, 16).equals(salts)) return committed
    if (frame.readUInt32BE(0) === 1) {
      pending = read(position + frameHeaderBytes + versionOffset, 4)?.readUInt32BE(0)
    }
    if (frame.readUInt32BE(4) !== 0) committed = pending
  }
}

function withFile<Result>(path: string, work: (read: Read) => Result): Result {
  const file = openSync(path, 'r')
  try {
    return work((position, length) => {
      const bytes = Buffer.alloc(length)
      return readSync(file, bytes, 0, length, position) === length ? bytes : undefined
    })
  } finally {
    closeSync(file)
  }
}
