/**
 * Opens and migrates a SQLite file. Problems with the file are detected here, before the first batch, and each has its own
 * error.
 */

import { closeSync, fstatSync, openSync, readFileSync, readSync, statSync } from 'node:fs'
import { dirname } from 'node:path'
import { setTimeout as delay } from 'node:timers/promises'
import { errorMessage } from '../../../errors/describe-error.ts'
import {
  ConfigurationError,
  CorruptDataError,
  FormatTooNewError,
  StoreBusyError,
} from '../../../errors/errors.ts'
import { primaryCode, toOpenError } from '../../sqlite/sql-failure.ts'
import { type SyncDatabase, sqliteCodes } from '../../sqlite/sqlite.ts'
import { monotonicMs } from '../clock.ts'
import { refuseNetworkFileSystem } from './file-systems.ts'
import type { SqliteLibrary } from './sqlite-library.ts'

/** The processes that want notifications (see `notification-sockets.ts`). `version` is the format of the row. */
const PEER_TABLE = `CREATE TABLE IF NOT EXISTS holdfast_peer (
  address TEXT PRIMARY KEY, version INTEGER NOT NULL, pid INTEGER NOT NULL, boot TEXT NOT NULL
) WITHOUT ROWID`

/** Configures a new connection. The group commit retries on a lock, so SQLite itself never waits. */
export function configure(database: SyncDatabase): void {
  database.exec(
    'PRAGMA busy_timeout = 0; PRAGMA foreign_keys = ON; PRAGMA journal_size_limit = 67108864',
  )
}

/** @throws the errors of `SqlEngine.open`, except those of migrations. */
export async function openDatabase(
  library: SqliteLibrary,
  path: string,
  busyMs: number,
): Promise<SyncDatabase> {
  try {
    requireFolder(dirname(path))
    refuseNetworkFileSystem(dirname(path))
    checkHeader(path)
    const database = library.open(path)
    try {
      await retryWhileBusy(path, busyMs, () => {
        configure(database)
        allowShrinking(database)
        enterWalMode(database, path)
      })
      return database
    } catch (cause) {
      database.close()
      throw cause
    }
  } catch (cause) {
    throw toOpenError(path, cause)
  }
}

/**
 * Identifies the file at this path. A process that kept writing to a replaced file would be isolated from the others, so two
 * processes could hold the same lock.
 */
export function fileIdentity(path: string): string {
  const stat = statSync(path, { bigint: true, throwIfNoEntry: false })
  return stat ? `${stat.dev}:${stat.ino}` : 'none'
}

function requireFolder(folder: string): void {
  if (statSync(folder, { throwIfNoEntry: false })?.isDirectory()) return
  throw new ConfigurationError(`the folder "${folder}" does not exist`, { details: { folder } })
}

/** Only a file without pages can get this setting. `wal-checkpointer.ts` gives the space back. */
function allowShrinking(database: SyncDatabase): void {
  const [row] = database.prepare('PRAGMA page_count').run([]).rows
  if (Number(row?.page_count) === 0) database.exec('PRAGMA auto_vacuum = INCREMENTAL')
}

function enterWalMode(database: SyncDatabase, path: string): void {
  const [row] = database.prepare('PRAGMA journal_mode = WAL').run([]).rows
  if (row?.journal_mode === 'wal') return
  throw new ConfigurationError(`"${path}" cannot use a write-ahead log here`, { details: { path } })
}

/** Brings the file to the latest migration, in one transaction. */
export async function migrate(
  database: SyncDatabase,
  path: string,
  migrations: readonly string[],
  busyMs: number,
): Promise<void> {
  if (
    readVersion(database, path, migrations.length) === migrations.length &&
    hasPeerTable(database)
  )
    return
  await retryWhileBusy(path, busyMs, () => {
    database.exec('PRAGMA synchronous = FULL')
    database.exec('BEGIN IMMEDIATE')
    try {
      // Another process may have migrated meanwhile, so check again under the lock.
      const applied = readVersion(database, path, migrations.length)
      for (const script of migrations.slice(applied)) database.exec(script)
      database.exec(PEER_TABLE)
      database.exec(`PRAGMA user_version = ${migrations.length}`)
      database.exec('COMMIT')
    } catch (cause) {
      rollback(database)
      throw toOpenError(path, cause)
    }
  })
}

/** Prepared once for each connection, because every write transaction runs it. */
const versionQueries = new WeakMap<SyncDatabase, ReturnType<SyncDatabase['prepare']>>()

/** How many migrations the file has. @throws {FormatTooNewError} more than `known`. */
export function readVersion(database: SyncDatabase, path: string, known: number): number {
  const query = versionQueries.get(database) ?? database.prepare('PRAGMA user_version')
  versionQueries.set(database, query)
  const version = Number(query.run([]).rows[0]?.user_version)
  if (version <= known) return version
  throw new FormatTooNewError(
    `"${path}" was written at migration ${version}; this process knows ${known}. ` +
      'Upgrade it; the file was not changed',
    { details: { path, found: version, known } },
  )
}

function hasPeerTable(database: SyncDatabase): boolean {
  const result = database
    .prepare("SELECT 1 FROM sqlite_master WHERE name = 'holdfast_peer'")
    .run([])
  return result.rows.length > 0
}

export function rollback(database: SyncDatabase): void {
  try {
    database.exec('ROLLBACK')
  } catch {
    // SQLite had rolled back by itself.
  }
}

/** Tries again while another process holds a lock, for at most `busyMs`. */
async function retryWhileBusy(path: string, busyMs: number, attempt: () => void): Promise<void> {
  const untilMs = monotonicMs() + busyMs
  for (;;) {
    try {
      return attempt()
    } catch (cause) {
      const kind = primaryCode(cause) || primaryCode((cause as { readonly cause?: unknown }).cause)
      if (kind !== sqliteCodes.busy && kind !== sqliteCodes.locked) throw cause
      if (monotonicMs() >= untilMs) throw storeBusyError(path, busyMs)
    }
    await delay(5)
  }
}

export function storeBusyError(path: string, busyMs: number): StoreBusyError {
  const holder = writeLockHolder(path)
  const who = holder === undefined ? 'another process' : `process ${holder}`
  return new StoreBusyError(`${who} kept the write lock of "${path}" for ${busyMs} ms`, {
    details: { path, busyMs, ...(holder === undefined ? {} : { holder }) },
  })
}

const MAGIC = 'SQLite format 3\0'

/**
 * Checks the 100-byte header (https://sqlite.org/fileformat2.html) for the SQLite magic and the file's length. The length is
 * not checked if there is a write-ahead log, which may complete an interrupted checkpoint.
 */
export function checkHeader(path: string): void {
  const walBytes = statSync(`${path}-wal`, { throwIfNoEntry: false })?.size ?? 0
  let file: number
  try {
    file = openSync(path, 'r')
  } catch (cause) {
    if ((cause as { readonly code?: unknown }).code === 'ENOENT') return
    throw new ConfigurationError(`"${path}" cannot be read: ${errorMessage(cause)}`, { cause })
  }
  try {
    const stat = fstatSync(file)
    if (!stat.isFile()) throw new ConfigurationError(`"${path}" is not a file`)
    // SQLite would delete the log, and with it the last copy of what was written.
    if (stat.size === 0 && walBytes > 0)
      throw corruptFileError(path, 'it is empty, and its log is not')
    if (stat.size === 0) return
    const header = Buffer.alloc(100)
    const length = readSync(file, header, 0, 100, 0)
    if (length < 100 || header.toString('latin1', 0, 16) !== MAGIC) {
      throw corruptFileError(path, 'it is not an SQLite file')
    }
    const size = header.readUInt16BE(16)
    const expected = header.readUInt32BE(28) * (size === 1 ? 65_536 : size)
    if (walBytes === 0 && stat.size < expected) {
      throw corruptFileError(path, `it has ${stat.size} bytes of ${expected}: it was truncated`)
    }
  } finally {
    closeSync(file)
  }
}

function corruptFileError(path: string, reason: string): CorruptDataError {
  return new CorruptDataError(
    `"${path}" is damaged: ${reason}. It was not changed; restore a copy, or move it away`,
    { details: { path } },
  )
}

// The process that holds a lock of SQLite. SQLite does not know, but Linux lists every file lock with
// its process. The write lock of a write-ahead log is byte 120 of the `-shm` file
// (https://sqlite.org/walformat.html#locks). Best effort: another system, a container with its own
// process numbers, or a lock that was just freed give no name.

const writeLockByte = 120

export function writeLockHolder(path: string): number | undefined {
  if (process.platform !== 'linux') return undefined
  try {
    const { ino } = statSync(`${path}-shm`, { bigint: true })
    return parseLockHolder(readFileSync('/proc/locks', 'utf8'), ino)
  } catch {
    return undefined
  }
}

/** Reads lines such as `3: POSIX  ADVISORY  WRITE 4711 fe:00:131 120 120`. */
export function parseLockHolder(locks: string, inode: bigint): number | undefined {
  for (const line of locks.split('\n')) {
    const [, kind, , access, pid, file, first, last] = line.trim().split(/\s+/)
    if (kind !== 'POSIX' || access !== 'WRITE' || !file?.endsWith(`:${inode}`)) continue
    const covers =
      Number(first) <= writeLockByte && (last === 'EOF' || Number(last) >= writeLockByte)
    if (covers && Number(pid) > 0) return Number(pid)
  }
  return undefined
}
