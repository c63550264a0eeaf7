/**
 * The process that holds a lock of SQLite. SQLite does not know, but Linux lists every file lock with
 * its process. The write lock of a write-ahead log is byte 120 of the `-shm` file
 * (https://sqlite.org/walformat.html#locks). Best effort: another system, a container with its own
 * process numbers, or a lock that was just freed give no name.
 */
import { readFileSync, statSync } from 'node:fs'

const writeLockByte = 120
/** A byte of the database file itself. A write lock on it excludes all readers. */
const fileLockByte = 0x4000_0002

export function writeLockHolder(path: string): number | undefined {
  return lockHolder(`${path}-shm`, writeLockByte)
}

export function fileLockHolder(path: string): number | undefined {
  return lockHolder(path, fileLockByte)
}

function lockHolder(file: string, byte: number): number | undefined {
  if (process.platform !== 'linux') return undefined
  try {
    const { ino } = statSync(file, { bigint: true })
    return parseLockHolder(readFileSync('/proc/locks', 'utf8'), ino, byte)
  } catch {
    return undefined
  }
}

/** Reads lines such as `3: POSIX  ADVISORY  WRITE 4711 fe:00:131 120 120`. */
export function parseLockHolder(
  locks: string,
  inode: bigint,
  byte: number = writeLockByte,
): number | undefined {
  for (const line of locks.split('\n')) {
    const [, kind, , access, pid, file, first, last] = line.trim().split(/\s+/)
    if (kind !== 'POSIX' || access !== 'WRITE' || !file?.endsWith(`:${inode}`)) continue
    const covers = Number(first) <= byte && (last === 'EOF' || Number(last) >= byte)
    if (covers && Number(pid) > 0) return Number(pid)
  }
  return undefined
}
