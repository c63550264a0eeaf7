/**
 * SQLite as a driver for `holdfast()`: `otherwise: sqlite('data/shop.db')`.
 */

import { InvalidArgumentError } from '../../core/errors/errors.ts'
import { requireOneOf, requireOptions, requireText } from '../../core/options/arguments.ts'
import { type MigrateOption, migrateOption } from '../../core/options/migrate-option.ts'
import { checkOptionNames, optionNames } from '../../core/options/option-names.ts'
import type { BackupSource } from '../../core/ports/data/backup-engine.ts'
import type { BranchDatabase } from '../../core/ports/database-store.ts'
import type { Driver } from '../../core/ports/driver.ts'
import type { Database } from '../../core/ports/transaction.ts'
import { topicSubscribers } from '../../core/runtime/notifier.ts'
import type { SyncSqlite } from '../../core/runtime/sqlite/sqlite.ts'
import { driverOutages } from '../shared/connection/outages.ts'
import { noClientError } from '../shared/connection/url.ts'
import { databaseFromConnection } from './database.ts'
import { createPathResolver } from './file-url.ts'
import { sqliteLastResource } from './last-resource.ts'
import { openSqliteStores, type SqlitePort } from './stores.ts'
import { sqliteTransactions } from './transactions/transactions.ts'

export interface SqliteOptions {
  /**
   * With `full`, an acknowledged write survives a power cut. With `relaxed`, it survives a process crash, but a power
   * cut can lose the last records and messages.
   * @defaultValue 'full'
   */
  readonly durability?: 'full' | 'relaxed'
  /**
   * Who checkpoints the write-ahead log. Choose `external` beside Litestream, which does it itself. The log then grows
   * while that program is not running.
   * @defaultValue 'own'
   */
  readonly checkpoints?: 'own' | 'external'
}

const knownOptions = optionNames<SqliteOptions & MigrateOption>(
  { durability: true, checkpoints: true, migrate: true },
  { synchronous: 'durability' },
)
const knownConnectionOptions = optionNames<MigrateOption>({ migrate: true })

/**
 * Creates a driver that serves every port from one SQLite file. It coordinates the processes of one machine.
 * @param path A path or `file:` URL. The file is created if absent. Its folder must exist, on a local file system.
 * @example
 * const shop = holdfast({ namespace: 'shop', otherwise: sqlite('data/shop.db') })
 */
export function sqlite(path: string, options?: SqliteOptions): Driver<SqlitePort> & BackupSource
/**
 * Creates a driver for your own SQLite database, so that an outbox or inbox can join its transactions.
 * @param connection A connection of better-sqlite3 or `node:sqlite`. It stays open when the node stops.
 */
export function sqlite(
  connection: SyncSqlite,
  options?: MigrateOption,
): Driver<'database'> & BranchDatabase<SyncSqlite> & Database<SyncSqlite> & BackupSource
/** Takes a path or a connection. The compiler reports mistakes against this last signature. */
export function sqlite<Source>(
  // The first condition leaves an argument of the type `any` to the first signature.
  source: 0 extends 1 & Source ? never : Source extends string ? Source : SyncSqlite,
  options?: Source extends string ? SqliteOptions : MigrateOption,
): Source extends string
  ? Driver<SqlitePort> & BackupSource
  : Driver<'database'> & BranchDatabase<SyncSqlite> & Database<SyncSqlite> & BackupSource
export function sqlite(
  file: string | SyncSqlite,
  options: SqliteOptions & MigrateOption = {},
): (Driver<SqlitePort> | Driver<'database'>) & BackupSource {
  if (typeof (file as SyncSqlite | null)?.prepare === 'function') {
    const backupEngine: BackupSource['backupEngine'] = async (context) =>
      (await import('./backup/engine.ts')).sqliteBackup(
        file,
        context,
        (options as { migrate?: boolean } | undefined)?.migrate,
      )
    return { ...createConnectionDriver(file as SyncSqlite, options ?? {}), backupEngine }
  }
  if (file === undefined) throw noClientError('path', file, 'a path or a file: URL')
  requireText('path', file as string, 4_096)
  const findPath = createPathResolver(file as string)
  requireOptions('options of sqlite()', options)
  const { durability = 'full', checkpoints = 'own' } = options
  requireOneOf('checkpoints', checkpoints, ['own', 'external'])
  requireOneOf('durability', durability, ['full', 'relaxed'])
  if (!migrateOption(options)) {
    throw new InvalidArgumentError(
      'migrate is false; expected it only with your own connection: Holdfast always migrates a file that it opens by path',
    )
  }
  return {
    name: 'sqlite',
    location: () => file as string,
    offers: {
      leases: true,
      registry: true,
      records: true,
      queues: true,
      logs: true,
      cache: true,
      rates: true,
      search: true,
      jobs: true,
      database: true,
    },
    backupEngine: async (context) =>
      (await import('./backup/engine.ts')).sqliteBackup(await findPath(context.runtime), context),
    transfer: async (context) =>
      (await import('./transfer/open.ts')).sqliteTransfer(await findPath(context.runtime), context),
    async open(context) {
      checkOptionNames(context, 'sqlite()', options, knownOptions)
      const { outages, close: closeOutages } = driverOutages(context)
      const path = await findPath(context.runtime)
      const stores = await openSqliteStores({ ...context, path, durability, checkpoints, outages })
      return {
        ...stores,
        close() {
          closeOutages()
          return stores.close()
        },
      }
    },
  }
}

function createConnectionDriver(
  connection: SyncSqlite,
  options: MigrateOption,
): Driver<'database'> & BranchDatabase<SyncSqlite> & Database<SyncSqlite> {
  if (!('inTransaction' in connection || 'isTransaction' in connection)) {
    throw new InvalidArgumentError(
      'the connection has neither inTransaction nor isTransaction; expected one of better-sqlite3 or node:sqlite',
    )
  }
  const topics = topicSubscribers()
  const migrate = migrateOption(options)
  return {
    ...sqliteTransactions(connection),
    migrate,
    name: 'sqlite',
    offers: { database: true },
    branches: (runtime) => sqliteLastResource(connection, runtime, migrate),
    async open(context) {
      checkOptionNames(context, 'sqlite() with a connection', options, knownConnectionOptions)
      const { runtime } = context
      const database = databaseFromConnection(connection, topics, runtime.timers)
      return { database: { ...database, migrate }, close: database.close }
    },
  }
}
