/**
 * The child process that reads an SQLite file for its backup. A thread would not do: file locks belong to the process, so
 * reading the files beside the user's own SQLite would drop its locks (https://sqlite.org/howtocorrupt.html, 2.2).
 */

import { randomUUID } from 'node:crypto'
import { openSync, statSync } from 'node:fs'
import process from 'node:process'
import { errorText } from '../../../core/errors/describe-error.ts'
import {
  ConfigurationError,
  CorruptDataError,
  isHoldfastError,
} from '../../../core/errors/errors.ts'
import { type LogPiece, pieceBytes } from '../../../core/ports/data/backup-engine.ts'
import { loadSqlite } from '../../../core/runtime/nodejs/sqlite/sqlite-library.ts'
import { fileIdentity } from '../../../core/runtime/nodejs/sqlite/sqlite-open.ts'
import { toOpenError } from '../../../core/runtime/sqlite/sql-failure.ts'
import type { SyncDatabase } from '../../../core/runtime/sqlite/sqlite.ts'
import { createSpool } from './spool.ts'
import { computeTableDigests, type TableDigests } from './table-digests.ts'
import { readAt } from './wal-files.ts'
import { createWalFollower } from './wal-follower.ts'

interface FollowerCalls {
  /**
   * Reads a chunk of the database file, which is empty at its end. Pages may be torn or of different ages, which the log
   * repairs.
   */
  base(position: number): Uint8Array
  mark(): number
  read(): LogPiece
}

export interface ReaderCalls extends FollowerCalls {
  follow(scratchFolder: string): void
  checkIntegrity(): void
  /** Returns the id stored in the file. With `mayCreate`, it stores one if there is none. */
  identify(mayCreate: boolean): string | undefined
  /** It is empty if the schema is damaged. */
  listTables(): readonly string[]
  /** Runs a statement on a restored file. @returns the first column. */
  query(sql: string): readonly string[]
  /** Marks the file as restored, and empties its log. The marker contains the inode, so it is not valid in a copy. */
  markRestored(): void
  isRestored(): boolean
  /**
   * Begins a snapshot, and blocks writers for `quietMs`.
   * @returns the interval in which the snapshot was the latest state.
   */
  snapshot(quietMs: number): { readonly fromMs: number; readonly untilMs: number }
  /** Computes the table digests, from the snapshot if there is one. */
  digests(): TableDigests
}

/** The resolution of a restore. */
const sampleEveryMs = 10
const [, , path = ''] = process.argv
/** These references keep the garbage collector from closing any connection. */
const connections: SyncDatabase[] = []
let snapshotConnection: SyncDatabase | undefined
let restoredConnection: SyncDatabase | undefined
const calls: Partial<ReaderCalls> = {
  follow,
  checkIntegrity,
  identify,
  listTables,
  query,
  markRestored,
  isRestored,
  snapshot,
  digests: () => computeTableDigests(snapshotConnection ?? connect()),
}

function connect(): SyncDatabase {
  const database = loadSqlite().open(path)
  connections.push(database)
  database.exec('PRAGMA busy_timeout = 10000')
  const mode = database.prepare('PRAGMA journal_mode').run([]).rows[0]?.journal_mode
  if (mode === 'wal') return database
  throw new ConfigurationError(`journal_mode of "${path}" is ${mode}; a backup expects WAL`)
}

function follow(scratchFolder: string): void {
  const identity = fileIdentity(path)
  const file = openSync(path, 'r')
  const pending = createSpool(scratchFolder)
  const follower = createWalFollower(path, connect, pending.write)
  let chunksLeft = 0
  setInterval(() => runOrExit(follower.poll), sampleEveryMs)
  const followerCalls: FollowerCalls = {
    base: (position) => readAt(file, position, pieceBytes),
    mark: follower.mark,
    read() {
      if (chunksLeft === 0) {
        follower.mark()
        chunksLeft = pending.chunkCount()
      }
      if (fileIdentity(path) !== identity) {
        throw new CorruptDataError(`"${path}" was deleted or replaced`)
      }
      chunksLeft -= 1
      return { ...pending.take(), position: '', hasMore: chunksLeft > 0 }
    },
  }
  Object.assign(calls, followerCalls)
}

function identify(mayCreate: boolean): string | undefined {
  const database = connect()
  const firstRow = (sql: string) => database.prepare(sql).run([]).rows[0]
  const read = () =>
    firstRow(`SELECT 1 FROM sqlite_master WHERE name = 'holdfast_backup_source'`) &&
    firstRow('SELECT id FROM holdfast_backup_source WHERE one = 1')?.id
  if (!read() && mayCreate) {
    database.exec(`BEGIN IMMEDIATE;
      CREATE TABLE IF NOT EXISTS holdfast_backup_source (one INTEGER PRIMARY KEY, id TEXT NOT NULL);
      INSERT OR IGNORE INTO holdfast_backup_source VALUES (1, '${randomUUID()}');
      COMMIT`)
  }
  const id = read()
  return id ? String(id) : undefined
}

function query(sql: string): readonly string[] {
  restoredConnection ??= connect()
  const { rows } = restoredConnection.prepare(sql).run([])
  return rows.map((row) => String(Object.values(row)[0]))
}

const isDamage = (error: unknown): boolean =>
  /malformed|not a database/.test((error as Error).message)

function listTables(): readonly string[] {
  try {
    return query("SELECT name FROM sqlite_master WHERE type = 'table'")
  } catch (error) {
    if (isDamage(error)) return []
    throw error
  }
}

const restoreMarker = (): string => `restored/${statSync(path, { bigint: true }).ino}`

function markRestored(): void {
  try {
    // A file without an id needs no marker.
    if (listTables().includes('holdfast_backup_source'))
      query(`REPLACE INTO holdfast_backup_source VALUES (2, '${restoreMarker()}')`)
    connect().exec('PRAGMA synchronous = FULL; PRAGMA wal_checkpoint(TRUNCATE)')
  } catch (error) {
    // A damaged database must still be restorable.
    if (!isDamage(error)) throw error
  }
}

function isRestored(): boolean {
  const { rows } = connect().prepare('SELECT id FROM holdfast_backup_source WHERE one = 2').run([])
  return rows[0]?.id === restoreMarker()
}

function snapshot(quietMs: number): ReturnType<ReaderCalls['snapshot']> {
  const writer = connect()
  snapshotConnection = connect()
  writer.exec('BEGIN IMMEDIATE')
  const fromMs = Date.now() + 1
  snapshotConnection.exec('BEGIN; PRAGMA schema_version')
  Atomics.wait(new Int32Array(new SharedArrayBuffer(4)), 0, 0, quietMs)
  const untilMs = Date.now()
  writer.exec('ROLLBACK')
  return { fromMs, untilMs }
}

function checkIntegrity(): void {
  const database = connect()
  const check = (pragma: string) =>
    database.prepare(`PRAGMA ${pragma}(1)`).run([]).rows[0]?.[pragma]
  let result: unknown
  try {
    result = check('integrity_check')
  } catch (cause) {
    // An index can need code that only the user's process has.
    if (!/no such|unknown function/.test(errorText(cause))) throw cause
    result = check('quick_check')
  }
  if (result !== 'ok') throw new CorruptDataError(`the restored database is damaged: ${result}`)
}

let hasFailed = false

/** After a failure the log may lack frames, so nothing more is read. */
function runOrExit(work: () => void): void {
  if (hasFailed) return
  try {
    work()
  } catch (cause) {
    hasFailed = true
    const { code, outcome, message } = isHoldfastError(cause) ? cause : toOpenError(path, cause)
    process.send?.({ error: { code, outcome, message } }, () => process.exit(1))
  }
}

process.on('message', ([name, value]: [keyof ReaderCalls, never]) =>
  runOrExit(() => process.send?.({ value: calls[name]?.(value) })),
)
process.on('disconnect', () => process.exit())
// These reach the whole process group, and the parent still needs the end of the log.
for (const signal of ['SIGINT', 'SIGTERM']) process.on(signal, () => {})
