/**
 * The data folder of `holdfast up` and `holdfast demo`.
 */

import { accessSync, constants, mkdtempSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { join, resolve } from 'node:path'
import process from 'node:process'
import { ConfigurationError } from '../../../core/errors/errors.ts'
import { makePrivateFolder } from '../../../core/runtime/nodejs/private-files.ts'
import { loadSqlite } from '../../../core/runtime/nodejs/sqlite/sqlite-library.ts'
import { SqliteFailure, sqliteCodes } from '../../../core/runtime/sqlite/sqlite.ts'

/** Makes the folder, or a temporary one. @throws {ConfigurationError} it cannot be made or written. */
export function createDataFolder(path: string | undefined): string {
  try {
    if (path === undefined) return mkdtempSync(join(tmpdir(), 'holdfast-'))
    const folder = resolve(path)
    makePrivateFolder(folder)
    accessSync(folder, constants.W_OK | constants.X_OK)
    return folder
  } catch (cause) {
    const subject = path === undefined ? `the folder ${tmpdir()}` : `--data ${resolve(path)}`
    throw new ConfigurationError(
      `${subject} cannot be used: ${(cause as Error).message}; choose a writable folder with --data`,
      { cause },
    )
  }
}

/**
 * Two runs of a plan on one folder would run processes with the same names. The lock is an open SQLite transaction, which the
 * operating system releases however this process ends.
 */
export function lockFolder(folder: string, plan: string): void {
  const lock = loadSqlite().open(join(folder, `${encodeURIComponent(plan)}.lock`))
  try {
    lock.exec('PRAGMA busy_timeout = 1000; PRAGMA journal_mode = MEMORY; BEGIN EXCLUSIVE')
  } catch (cause) {
    if (!(cause instanceof SqliteFailure) || cause.resultCode !== sqliteCodes.busy) throw cause
    throw new ConfigurationError(
      `"${plan}" is already running on ${folder}; stop it, or choose another folder with --data`,
      { cause },
    )
  }
  // The listener also keeps the connection from being garbage-collected.
  process.once('exit', () => lock.close())
}
