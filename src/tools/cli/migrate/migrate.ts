/**
 * `holdfast migrate`: applies, checks or prints the migrations of one store.
 */

import { existsSync } from 'node:fs'
import process from 'node:process'
import { InvalidArgumentError } from '../../../core/errors/errors.ts'
import { shownValue } from '../../../core/options/arguments.ts'
import type { Driver } from '../../../core/ports/driver.ts'
import { standardErrorEvents } from '../../../core/runtime/nodejs/observers/standard-error.ts'
import { loadSqlite } from '../../../core/runtime/nodejs/sqlite/sqlite-library.ts'
import type { SyncSqlite } from '../../../core/runtime/sqlite/sqlite.ts'
import {
  type MigrationEngine,
  type MigrationSqlOptions,
  migrate,
  migrationSql,
  pendingMigrations,
} from '../../migrations/migrate.ts'
import { printText } from '../command-line/output.ts'
import { loadEngines } from '../engine-choice.ts'
import { serverDriver } from '../store/drivers.ts'

export interface MigrateRequest {
  readonly store: string | undefined
  readonly engine: string | undefined
  readonly print: boolean
  readonly check: boolean
}

const engines: readonly MigrationEngine[] = ['postgres', 'mariadb', 'mysql', 'sqlite']

/** @returns the exit code. */
export async function runMigrate(
  request: MigrateRequest,
  options: MigrationSqlOptions,
): Promise<number> {
  const { print, check } = request
  if (print && check)
    throw new InvalidArgumentError('--print and --check were given; expected one of them')
  const engineName = engines.find((name) => name === request.store)
  if (engineName !== undefined && print) return finish(await migrationSql(engineName, options), 0)
  const { driver, isOldFile, close } = await resolveStore(request, options.schema)
  try {
    if (isOldFile) {
      const remedy = 'run the command without --check and --print'
      return finish(`-- pending: the upgrade of this file from release 0.1; ${remedy}\n`, 1)
    }
    if (print) return finish((await migrationSql(driver, options)) || '-- up to date\n', 0)
    if (check) {
      const pending = await pendingMigrations(driver, options)
      return finish(formatNames('pending', pending), pending.length === 0 ? 0 : 1)
    }
    const applied = await migrate(driver, { ...options, observe: [standardErrorEvents()] })
    const granted = options.grant === undefined ? '' : `granted privileges to ${options.grant}\n`
    return finish(formatNames('applied', applied) + granted, 0)
  } finally {
    close?.()
  }
}

async function resolveStore(
  { store, engine, print, check }: MigrateRequest,
  schema: string | undefined,
): Promise<OpenStore> {
  if (engine === undefined) {
    const url = store ?? process.env.HOLDFAST_MIGRATE_URL
    if (url) return openStore(url, { isReadOnly: print || check, schema })
    throw new InvalidArgumentError(
      'STORE is missing; expected a URL, HOLDFAST_MIGRATE_URL, --engine, or with --print the name of an engine',
    )
  }
  if (store !== undefined) {
    throw new InvalidArgumentError('STORE and --engine were given; expected one of them')
  }
  const { otherwise } = await loadEngines({ file: undefined, engine })
  // The module's own client would keep the process alive.
  const exit = () => process.stdout.write('', () => process.exit())
  return { driver: otherwise as OpenStore['driver'], close: () => void setImmediate(exit) }
}

const formatNames = (verb: string, names: readonly string[]): string =>
  names.map((name) => `${verb} ${name}\n`).join('') || 'up to date\n'

function finish(text: string, exitCode: number): number {
  printText(text)
  return exitCode
}

interface OpenStore {
  readonly driver: Driver<never>
  /** A file of release 0.1, which is upgraded when it is opened by path. */
  readonly isOldFile?: boolean
  close?(): void
}

/** The driver for the URL that `holdfast migrate` is given. No message repeats the URL, which may hold a password. */
async function openStore(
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
