/**
 * The driver for the URL that `holdfast migrate` is given. No message repeats the URL, which may hold a password.
 */
import { existsSync } from 'node:fs'
import { InvalidArgumentError } from '../../../core/errors/errors.ts'
import { shownValue } from '../../../core/options/arguments.ts'
import type { Driver } from '../../../core/ports/driver.ts'
import { loadSqlite } from '../../../core/runtime/nodejs/sqlite/sqlite-library.ts'
import type { SyncSqlite } from '../../../core/runtime/sqlite/sqlite.ts'
import { serverDriver } from '../store/drivers.ts'

export interface OpenStore {
  readonly driver: Driver<never>
  /** A file of release 0.1, which is upgraded when it is opened by path. */
  readonly isOldFile?: boolean
  close?(): void
}

export async function openStore(
  url: string,
  { isReadOnly, schema }: { readonly isReadOnly: boolean; readonly schema?: string | undefined },
): Promise<OpenStore> {
  if (url.startsWith('sqlite:')) return openSqlite(url.replace(/^sqlite:(\/\/)?/, ''), isReadOnly)
  const driver = await serverDriver(url, { schema })
  if (driver !== undefined) return { driver }
  throw new InvalidArgumentError(
    'STORE is not a known URL; expected postgres://…, mysql://…, mariadb://…, redis://… or sqlite:FILE, ' +
      'or with --print one of postgres, mariadb, mysql, sqlite',
  )
}

/**
 * Holdfast's own file is opened by path, which upgrades its format. Any other file is the user's database, whose
 * `user_version` and journal mode must stay as they are.
 */
async function openSqlite(path: string, isReadOnly: boolean): Promise<OpenStore> {
  const { sqlite } = await import('../../../drivers/sqlite/driver.ts')
  if (!existsSync(path)) {
    if (!isReadOnly) return { driver: sqlite(path) }
    throw new InvalidArgumentError(`the file ${shownValue(path)} does not exist`)
  }
  const database = loadSqlite().open(path)
  database.exec('PRAGMA busy_timeout = 1000')
  const hasTable = (table: string): boolean =>
    database.prepare('SELECT 1 FROM sqlite_master WHERE name = ?1').run([table]).rows.length > 0
  const isHoldfastFile = hasTable('holdfast_lease')
  if (isHoldfastFile && !isReadOnly) {
    database.close()
    return { driver: sqlite(path) }
  }
  const connection: SyncSqlite = {
    inTransaction: false,
    prepare: (text) => ({
      all: (...values) => [...database.prepare(text).run(values).rows],
      run: (...values) => database.prepare(text).run(values),
    }),
  }
  const isOldFile = isHoldfastFile && !hasTable('holdfast_format')
  return { driver: sqlite(connection), isOldFile, close: () => database.close() }
}
