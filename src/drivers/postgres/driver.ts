/**
 * Postgres as a driver for `holdfast()`: `otherwise: postgres('postgres://localhost/shop')`.
 */

import { silentObserver } from '../../core/observability/observer.ts'
import { checkOptionNames } from '../../core/options/option-names.ts'
import { owningPools } from '../../core/options/pool-holds.ts'
import type { BackupSource } from '../../core/ports/data/backup-engine.ts'
import type { BranchDatabase } from '../../core/ports/database-store.ts'
import type { Driver, DriverContext } from '../../core/ports/driver.ts'
import type { Database } from '../../core/ports/transaction.ts'
import { locationOf } from '../shared/connection/location.ts'
import { listSqlNamespaces } from '../shared/connection/namespaces.ts'
import { driverOutages } from '../shared/connection/outages.ts'
import { postgresBranches } from './branches/branches.ts'
import { createPostgresConnection, type PostgresClient } from './client.ts'
import { type PgTransaction, postgresTransactions } from './database.ts'
import { type ClientSource, createClientSource } from './server/client-source.ts'
import { toConnectError } from './server/errors.ts'
import { type PostgresOptions, postgresOptionNames, resolveSettings } from './server/options.ts'
import { openStores, type PostgresPort } from './server/stores.ts'

export type { PostgresOptions } from './server/options.ts'

/**
 * Creates a driver for Postgres 13 or newer, also behind a pooler in transaction mode. It serves every port, and
 * creates its tables, which begin with `holdfast_`, when it opens.
 * @param server A `postgres://` URL, which needs the package `pg`: the driver opens a pool and closes it when the node
 * stops. With several hosts, it follows the primary among them. Or your `pg.Pool` or postgres.js client, which stays open.
 * @example
 * const shop = holdfast({ namespace: 'shop', otherwise: postgres('postgres://localhost:5432/shop') })
 */
export function postgres(
  server: string | PostgresClient,
  options: PostgresOptions = {},
): Driver<PostgresPort> & BackupSource & BranchDatabase<PgTransaction> & Database<PgTransaction> {
  const source = createClientSource(server)
  const { client } = source
  const settings = { ...resolveSettings(options), ownsPool: typeof server === 'string' }
  const { migrate, schema } = settings
  const direct =
    options.direct === undefined
      ? undefined
      : createClientSource(options.direct, 'direct of postgres()')
  // Backups and two-phase commits hold a session for a long time, or need the server itself.
  const unpooled = direct === undefined || 'unsafe' in direct.client ? client : direct.client
  return {
    ...postgresTransactions(client),
    ...owningPools(source.hold, direct?.hold),
    migrate,
    schema,
    name: 'postgres',
    location: locationOf(server),
    offers: {
      leases: true,
      registry: true,
      records: true,
      queues: true,
      logs: true,
      rates: true,
      search: true,
      jobs: true,
      cache: true,
      database: true,
    },
    backupEngine: async (context) =>
      (await import('./backup/engine.ts')).postgresBackup(unpooled, context),
    branches: (runtime) => postgresBranches(unpooled, runtime, { migrate, schema }),
    async namespaces({ runtime }) {
      const { release } = await openClients(source, undefined, {
        runtime,
        observer: silentObserver,
      })
      return listSqlNamespaces(postgresTransactions(client), schema)
        .catch((error: unknown) => Promise.reject(toConnectError(error)))
        .finally(release)
    },
    transfer: async (context) =>
      (await import('./transfer/open.ts')).postgresTransfer(source, context, settings),
    async examine(context) {
      const { release, ...clients } = await openClients(source, direct, context)
      const { timers } = context.runtime
      const connection = createPostgresConnection(clients.client, { ...clients, timers, schema })
      try {
        const { diagnoseServer } = await import('./server/diagnose.ts')
        return await diagnoseServer(connection, context, schema)
      } finally {
        await connection.close()
        await release()
      }
    },
    async open(context) {
      checkOptionNames(context, 'postgres()', options, postgresOptionNames)
      const { outages, closeOutages, release, ...clients } = await openClients(
        source,
        direct,
        context,
      )
      const stores = await openStores(clients, { ...context, outages }, settings).catch(
        async (error: unknown) => {
          await release()
          throw error
        },
      )
      return {
        ...stores,
        async close() {
          closeOutages()
          await stores.close().finally(release)
        },
      }
    },
  }
}

async function openClients(
  source: ClientSource,
  directSource: ClientSource | undefined,
  context: Pick<DriverContext, 'runtime' | 'observer'>,
) {
  const { timers } = context.runtime
  const { outages, close: closeOutages } = driverOutages(context)
  const pool = await source.open(timers, outages)
  const direct = await directSource?.open(timers, outages).catch(async (error: unknown) => {
    await pool.release()
    throw error
  })
  async function release(): Promise<void> {
    closeOutages()
    await Promise.all([pool.release(), direct?.release()])
  }
  return { client: pool.client, direct: direct?.client, outages, closeOutages, release }
}
