/**
 * Refuses to open a file that the node's `database` has open with another copy of the SQLite library.
 */
import type { DatabaseStore } from '../../core/ports/database-store.ts'
import { loadSqlite } from '../../core/runtime/nodejs/sqlite/sqlite-library.ts'
import type { Runtime } from '../../core/runtime/runtime.ts'
import { settledWithin } from '../../core/runtime/sleep.ts'
import { secondLibraryError, sqliteBuildSql } from '../../core/runtime/text/database-location.ts'
import { createPathResolver } from './file-url.ts'

/** An ORM's only connection may be in the very transaction that waits for the file. */
const waitMs = 1_000

const describeSql = `SELECT file, ${sqliteBuildSql} AS build FROM pragma_database_list WHERE name = 'main'`

/**
 * Call it before the file is opened, because closing it again would drop the other library's locks.
 * @throws {ConfigurationError}
 */
export async function requireOneLibrary(
  runtime: Runtime,
  pathOrUrl: string,
  opening: Promise<DatabaseStore | undefined>,
): Promise<void> {
  let described: Readonly<Record<string, unknown>> | undefined
  async function describe(): Promise<void> {
    const result = await (await opening)?.run({
      text: describeSql,
      values: [],
      allowsDirtyRead: true,
    })
    described = result?.rows[0]
  }
  // A database that does not answer proves nothing. The features that use it report its failure.
  await settledWithin(runtime.timers, waitMs, describe())
  const theirPath = String(described?.file)
  // The locks of Windows belong to a handle, not to the process.
  if (!theirPath.startsWith('/')) return

  const path = await createPathResolver(pathOrUrl)(runtime)
  const findFile = (at: string) => runtime.disk.stat(at).catch(() => undefined)
  const [ours, theirs] = await Promise.all([findFile(path), findFile(theirPath)])
  if (ours === undefined || ours.id !== theirs?.id) return
  if (described?.build !== readOwnBuild()) throw secondLibraryError(`"${path}"`)
}

function readOwnBuild(): unknown {
  const database = loadSqlite().open(':memory:')
  try {
    return database.prepare(`SELECT ${sqliteBuildSql} AS build`).run([]).rows[0]?.build
  } finally {
    database.close()
  }
}
