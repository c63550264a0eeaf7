/**
 * Postgres as a driver for `holdfast()`: `otherwise: postgres('postgres://localhost/shop')`.
 */

import { requireOneOf, requireOptions } from '../../ports/arguments.ts'
import type { BackupSource } from '../../ports/data/backup-engine.ts'
import type { BranchDatabase } from '../../ports/database-store.ts'
import type { Driver, DriverContext, DriverStores } from '../../ports/driver.ts'
import { type MigrateOption, migrateOption } from '../../ports/options/migrate-option.ts'
import { checkOptionNames, optionNames } from '../../ports/options/option-names.ts'
import type { SearchStore } from '../../ports/search/search-store.ts'
import type { Database } from '../../ports/transaction.ts'
import type { SqlSchema } from '../../runtime/migrations/sql-schema.ts'
import { ensureSchema } from '../../runtime/migrations/sql-target.ts'
import { driverOutages, type Outages } from '../shared/connection/outages.ts'
import { publishPool } from '../shared/pool-snapshot.ts'
import { advisoryLeases } from './advisory/leases.ts'
import { postgresBranches } from './branches/branches.ts'
import { type PostgresClient, type PostgresConnection, postgresConnection } from './client.ts'
import { type PgTransaction, postgresDatabase, postgresTransactions } from './database.ts'
import { postgresLeases } from './leases.ts'
import { postgresLogs } from './logs/logs.ts'
import { postgresQueues } from './queues.ts'
import { postgresRates } from './rates/rates.ts'
import { postgresRecords } from './records.ts'
import { postgresRegistry } from './registry.ts'
import { clientSource } from './server/client-source.ts'
import { ownConnections } from './server/own-connections.ts'
import { checkNotifications, checkServer } from './server/preflight.ts'
import { advisoryLockSchema, postgresStoreSchema, searchSchema } from './server/schema.ts'

export interface PostgresOptions extends MigrateOption {
  /**
   * With `lease`, a lock expires `ttlMs` after the holder's last heartbeat. With `advisory`, it ends with the holder's
   * connection; the driver then keeps one connection of the pool.
   * @defaultValue 'lease'
   */
  readonly locks?: 'lease' | 'advisory'
}

type PostgresPort =
  | 'leases'
  | 'registry'
  | 'records'
  | 'queues'
  | 'logs'
  | 'rates'
  | 'search'
  | 'database'

const names = optionNames<PostgresOptions>({ locks: true, migrate: true })

/**
 * Creates a driver for Postgres 13 or newer. It serves every port but `cache`, and creates its tables, which begin
 * with `holdfast_`, when it opens.
 * @param server A `postgres://` URL, which needs the package `pg`: the driver opens a pool and closes it when the node
 * stops. Or your `pg.Pool` or postgres.js client, which stays open.
 * @example
 * const shop = holdfast({ namespace: 'shop', otherwise: postgres('postgres://localhost:5432/shop') })
 */
export function postgres(
  server: string | PostgresClient,
  options: PostgresOptions = {},
): Driver<PostgresPort> & BackupSource & BranchDatabase<PgTransaction> & Database<PgTransaction> {
  const source = clientSource(server)
  const { client } = source
  requireOptions('options of postgres()', options)
  const { locks = 'lease' } = options
  requireOneOf('locks', locks, ['lease', 'advisory'])
  const migrate = migrateOption(options)
  return {
    ...postgresTransactions(client),
    migrate,
    name: 'postgres',
    offers: {
      leases: true,
      registry: true,
      records: true,
      queues: true,
      logs: true,
      rates: true,
      search: true,
      database: true,
    },
    backupEngine: async (context) =>
      (await import('./backup/engine.ts')).postgresBackup(client, context),
    branches: (runtime) => postgresBranches(client, runtime, migrate),
    async open(context) {
      checkOptionNames(context, 'postgres()', options, names)
      const { outages, close: endReports } = driverOutages(context)
      const { client: opened, release } = await source.open(context.runtime.timers, outages)
      const stores = await openStores(opened, { ...context, outages }, { locks, migrate }).catch(
        async (error: unknown) => {
          endReports()
          await release()
          throw error
        },
      )
      return {
        ...stores,
        async close() {
          endReports()
          await stores.close().finally(release)
        },
      }
    },
  }
}

async function openStores(
  client: PostgresClient,
  { runtime, namespace, ports, observer, outages }: DriverContext & { readonly outages: Outages },
  { locks, migrate = true }: PostgresOptions,
): Promise<DriverStores<PostgresPort>> {
  const { timers } = runtime
  // What joins the user's transactions has tables of its own, and looks by itself where nothing is notified.
  const isDatabaseOnly = ports?.every((port) => port === 'database') ?? false
  const own = ownConnections(client)
  const signsOfLife = postgresConnection(own.client, { timers, outages })
  const connection: PostgresConnection = {
    ...postgresConnection(client, { timers, outages, isPrepared: !isDatabaseOnly }),
    listen: signsOfLife.listen,
  }
  const close = (): void => {
    connection.close()
    signsOfLife.close()
    own.end()
  }
  const database = { ...postgresDatabase(connection, timers), migrate }
  const ensure = (schema: SqlSchema) => ensureSchema({ runtime, observer }, database, schema)
  let advisory: Awaited<ReturnType<typeof advisoryLeases>> | undefined
  try {
    await checkServer(connection)
    if (ports?.some((port) => port !== 'database' && port !== 'search') ?? true) {
      await checkNotifications(connection, runtime)
      await ensure(postgresStoreSchema)
      if (locks === 'advisory') {
        await ensure(advisoryLockSchema)
        advisory = await advisoryLeases(client, connection, { runtime, namespace })
      }
    }
  } catch (error) {
    close()
    throw error
  }
  const queues = postgresQueues(connection, { runtime, namespace })
  const logs = postgresLogs(connection, { runtime, namespace })
  const withdraw = publishPool(observer, 'postgres', () => {
    const { totalCount, idleCount, waitingCount, options } = Object(client)
    return {
      open: totalCount,
      idle: idleCount,
      waiting: waitingCount,
      connectionsMax: options?.max,
    }
  })
  return {
    leases: advisory ?? postgresLeases(connection, { runtime, namespace, signsOfLife }),
    registry: postgresRegistry(connection, { runtime, namespace, signsOfLife }),
    records: postgresRecords(connection, { timers, namespace }),
    queues,
    database,
    logs,
    rates: postgresRates(connection, { timers, namespace }),
    search: searchOnDemand(connection, { runtime, namespace }, () => ensure(searchSchema)),
    async close() {
      withdraw()
      await Promise.all([queues.close(), logs.close(), advisory?.close()])
      close()
    },
  }
}

function searchOnDemand(
  connection: PostgresConnection,
  context: Pick<DriverContext, 'runtime' | 'namespace'>,
  ensureTables: () => Promise<unknown>,
): SearchStore {
  return {
    capabilities: { distributes: false, copiesMax: 1 },
    async open(definition) {
      await ensureTables()
      const { postgresSearch } = await import('./search/search.ts')
      return postgresSearch(connection, context).open(definition)
    },
  }
}
