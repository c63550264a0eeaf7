/**
 * Loads `node:sqlite`, and refuses to open a file with a version of SQLite that has the WAL reset bug.
 */

import { ConfigurationError } from '../../../errors/errors.ts'
import type { SyncDatabase } from '../../sqlite/sqlite.ts'
import { syncDatabase } from './sqlite-database.ts'

/** The SQLite modules that Holdfast opens its own files with. */
export const sqliteLibraries: readonly ['node:sqlite'] = ['node:sqlite']

export interface SqliteLibrary {
  /** The version of SQLite itself, such as `3.53.0`. */
  readonly version: string
  /**
   * `:memory:` gives a database that lives and dies with the connection.
   * @throws {SqliteFailure} the file cannot be opened.
   * @throws {ConfigurationError} this version of SQLite can corrupt a file that processes share.
   */
  open(path: string): SyncDatabase
}

/**
 * Loads the SQLite of `node:sqlite`.
 * @throws {ConfigurationError} Node was built or started without it.
 */
export function loadSqlite(): SqliteLibrary {
  const library = process.getBuiltinModule(sqliteLibraries[0])
  if (library === undefined) {
    throw new ConfigurationError(
      'node:sqlite is missing; use an official build of Node, without --no-experimental-sqlite',
    )
  }
  // A build that links the system's SQLite may run another version than `process.versions` names.
  const probe = syncDatabase(library, ':memory:')
  const version = String(probe.prepare('SELECT sqlite_version() v').run([]).rows[0]?.v)
  probe.close()
  return {
    version,
    open(path) {
      if (path !== ':memory:') refuseWalResetBug(version)
      return syncDatabase(library, path)
    },
  }
}

/** The first patch release of SQLite 3 that has the fix, by minor version. */
const fixedPatches: Readonly<Record<number, number>> = { 44: 6, 50: 7, 51: 3 }

/**
 * An affected SQLite can lose a committed write or corrupt the file when two connections write and checkpoint at the same
 * moment. An unknown version counts as affected.
 */
export function refuseWalResetBug(version: string): void {
  const [major = 0, minor = 0, patch = 0] = version.split('.').map(Number)
  if (major > 3 || (major === 3 && (minor > 51 || patch >= (fixedPatches[minor] ?? 1e9)))) return
  throw new ConfigurationError(
    `SQLite ${version} can lose writes when processes share a file (https://sqlite.org/wal.html#walresetbug); use SQLite 3.51.3 or later, which the official builds of Node have`,
    { details: { sqlite: version } },
  )
}
