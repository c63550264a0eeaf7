/**
 * A SQLite file that is neither created nor upgraded before `prepare`. Until then a plain connection reads it. An empty database in
 * memory stands in for a file that is missing, or that release 0.1 wrote.
 */

import { ClosedError, ConfigurationError, FormatTooNewError } from '../../../core/errors/errors.ts'
import { loadSqlite } from '../../../core/runtime/nodejs/sqlite/sqlite-library.ts'
import { checkHeader } from '../../../core/runtime/nodejs/sqlite/sqlite-open.ts'
import type { Runtime } from '../../../core/runtime/runtime.ts'
import type { SqlFile } from '../../../core/runtime/sql.ts'
import { batchRunner } from '../../../core/runtime/sqlite/sql-batch.ts'
import { primaryCode, toOpenError } from '../../../core/runtime/sqlite/sql-failure.ts'
import { type SyncDatabase, sqliteCodes } from '../../../core/runtime/sqlite/sqlite.ts'
import { namespaces as oldNamespaces } from '../format-1/upgrade-script.ts'
import { migrations, openFile } from '../migrations.ts'

export interface GuardedFile extends SqlFile {
  prepare(): Promise<void>
  /** Returns the namespaces of a release 0.1 file, until `prepare` is called. */
  oldNamespaces(): readonly string[]
  /** Whether another connection has it open. No batch may be running. */
  isOpenElsewhere(): Promise<boolean>
}

const queryColumn = (database: SyncDatabase, sql: string): string[] =>
  database
    .prepare(sql)
    .run([])
    .rows.map((row) => String(Object.values(row)[0]))

/**
 * @param isShared an existing file is opened as a node opens it, so that the caller can work beside nodes.
 * @throws {ConfigurationError | CorruptDataError | FormatTooNewError} it is not a store that this release can read.
 */
export async function openGuardedFile(
  runtime: Runtime,
  path: string,
  isShared = false,
): Promise<GuardedFile> {
  const exists = async (): Promise<boolean> => (await runtime.disk.stat(path)) !== undefined
  let old: readonly string[] = []
  let isPrepared = isShared && (await exists())
  let isClosed = false
  let current: Promise<Pick<SqlFile, 'run' | 'close'>> | undefined

  /** @returns whether the file has the current tables. */
  function isCurrent(database: SyncDatabase): boolean {
    const tables = queryColumn(database, 'SELECT name FROM sqlite_master')
    if (tables.includes('holdfast_format')) {
      const version = Number(queryColumn(database, 'PRAGMA user_version'))
      if (version <= migrations.length) return version === migrations.length
      throw new FormatTooNewError(`"${path}" was written by a newer release; upgrade this one`)
    }
    if (tables.includes('holdfast_work_queue')) {
      old = queryColumn(
        database,
        `${oldNamespaces} UNION SELECT namespace FROM holdfast_work_queue`,
      )
    } else if (tables.length > 0) {
      throw new ConfigurationError(
        `"${path}" is another application's SQLite database; name a file for Holdfast alone`,
      )
    }
    return false
  }

  async function openReadOnly(): Promise<Pick<SqlFile, 'run' | 'close'>> {
    const fileExists = await exists()
    const library = loadSqlite()
    let database: SyncDatabase | undefined
    try {
      if (fileExists) {
        checkHeader(path)
        database = library.open(path)
        database.exec('PRAGMA busy_timeout = 2000')
      }
      if (database === undefined || !isCurrent(database)) {
        database?.close()
        database = library.open(':memory:')
        database.exec(migrations.join(''))
      }
      database.exec('PRAGMA query_only = ON')
    } catch (cause) {
      database?.close()
      throw toOpenError(path, cause)
    }
    const batches = batchRunner(database)
    return {
      async run(batch) {
        const result = batches.runBare(batch)
        if (result.kind === 'failed') throw result.error
        return result.outcome
      },
      close: async () => database.close(),
    }
  }

  function getFile(): NonNullable<typeof current> {
    // A read that was sent ahead may come after a failure has ended the move.
    if (isClosed) throw new ClosedError(`"${path}" is closed`)
    current ??= isPrepared ? openFile(runtime, path) : openReadOnly()
    return current
  }

  async function close(): Promise<void> {
    const closing = current
    current = undefined
    await (await closing?.catch(() => undefined))?.close() // The caller that opened it has received the error.
  }

  await getFile()
  return {
    run: async (batch) => (await getFile()).run(batch),
    listen: () => () => {},
    close() {
      isClosed = true
      return close()
    },
    oldNamespaces: () => (isPrepared ? [] : old),
    async prepare() {
      if (isPrepared) return
      await close()
      isPrepared = true
    },
    async isOpenElsewhere() {
      await close()
      return (await exists()) && isLocked(path)
    },
  }
}

/** Every connection to a database with a write-ahead log holds a shared lock until it closes. */
function isLocked(path: string): boolean {
  const database = loadSqlite().open(path)
  try {
    database.exec('PRAGMA locking_mode = EXCLUSIVE; BEGIN EXCLUSIVE; ROLLBACK')
    return false
  } catch (cause) {
    if (primaryCode(cause) === sqliteCodes.busy) return true
    throw toOpenError(path, cause)
  } finally {
    database.close()
  }
}
