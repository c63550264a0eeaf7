/**
 * Chooses a SQLite library: Node's own if its version is free of the WAL reset bug, and otherwise a package with a newer
 * SQLite and the same interface.
 */

import { errorMessage } from '../../../errors/describe-error.ts'
import { ConfigurationError } from '../../../errors/errors.ts'
import { SqliteFailure, type SyncDatabase } from '../../sqlite/sqlite.ts'
import { isBundled, requireAtRunTime } from '../package-files/location.ts'
import { createPrivateFile } from '../private-files.ts'
import { type DatabaseLibrary, syncDatabase } from './sqlite-database.ts'

export type SqliteLibraryName = 'node:sqlite' | '@photostructure/sqlite'

export interface SqliteLibrary {
  readonly name: SqliteLibraryName
  /** The version of SQLite itself, such as `3.53.0`. */
  readonly version: string
  /** `:memory:` gives a database that lives and dies with the connection. @throws {SqliteFailure} */
  open(path: string): SyncDatabase
}

/** In order of preference. */
export const sqliteLibraries: readonly SqliteLibraryName[] = [
  'node:sqlite',
  '@photostructure/sqlite',
]

export const sqliteRemedy: string =
  'use Node 22.22.3, 24.15 or later, or run "npm install @photostructure/sqlite@1.2.1"'

/**
 * The first that processes can share a file with; if there is none, the first that loads.
 * @throws {ConfigurationError} none can be loaded: says which command installs one.
 */
export function loadSqlite(
  candidates: readonly SqliteLibraryName[] = sqliteLibraries,
): SqliteLibrary {
  const reasons: string[] = []
  let affected: SqliteLibrary | undefined
  for (const name of candidates) {
    try {
      const library = load(name)
      if (!hasWalResetBug(library.version)) return library
      affected ??= library
    } catch (error) {
      reasons.push(`${name}: ${firstLine(errorMessage(error))}`)
    }
  }
  if (affected) return affected
  const where = isBundled() ? ' next to the bundle, because a native package stays external' : ''
  const traced = `. If it is installed, the build has not copied it; in Next.js, set outputFileTracingIncludes: { '/*': ['node_modules/{@photostructure/sqlite,node-gyp-build}/**'] }`
  throw new ConfigurationError(
    `no SQLite for Node ${process.versions.node}: ${sqliteRemedy}${where}${traced}`,
    {
      details: { node: process.versions.node, reasons },
    },
  )
}

/** The first patch release of SQLite 3 that has the fix, by minor version. */
const fixedPatches: Readonly<Record<number, number>> = { 44: 6, 50: 7, 51: 3 }

/**
 * Whether this SQLite can lose a committed write or corrupt the file when two connections write and checkpoint at the same
 * moment: https://sqlite.org/wal.html#walresetbug. An unknown version counts as affected.
 */
export function hasWalResetBug(version: string): boolean {
  const [major = 0, minor = 0, patch = 0] = version.split('.').map(Number)
  const fixed = major > 3 || (major === 3 && (minor > 51 || patch >= (fixedPatches[minor] ?? 1e9)))
  return !fixed
}

function load(name: SqliteLibraryName): SqliteLibrary {
  const library = withoutExperimentalWarning(() => requireAtRunTime(name)) as DatabaseLibrary
  // A native package may be found and yet not load, and early versions of Node cannot bind `?1`.
  const probe = syncDatabase(library, ':memory:')
  const [row] = probe.prepare('SELECT sqlite_version() v WHERE ?1').run([1n]).rows
  probe.close()
  return {
    name,
    version: String(row?.v),
    open: (path) => withOpenErrors(path, () => syncDatabase(library, path)),
  }
}

/** Hides the one warning that loading `node:sqlite` emits, and no other. */
function withoutExperimentalWarning<Value>(load: () => Value): Value {
  const original = process.emitWarning
  const filtered = (warning: string | Error, ...rest: unknown[]): void => {
    if (String(warning).startsWith('SQLite is an experimental feature')) return
    Reflect.apply(original, process, [warning, ...rest])
  }
  process.emitWarning = filtered as typeof process.emitWarning
  try {
    return load()
  } finally {
    process.emitWarning = original
  }
}

/** Some libraries fail to open without a result code: 14 is SQLITE_CANTOPEN. */
function withOpenErrors(path: string, open: () => SyncDatabase): SyncDatabase {
  try {
    // SQLite gives the log and the shared memory the mode of this file.
    if (path !== ':memory:') createPrivateFile(path)
    return open()
  } catch (cause) {
    if (cause instanceof SqliteFailure) throw cause
    const message = errorMessage(cause)
    throw new SqliteFailure(14, `unable to open "${path}": ${message}`, { cause })
  }
}

function firstLine(message: string): string {
  return message.split('\n')[0] ?? message
}
