/**
 * MariaDB as a driver for `holdfast()`: `otherwise: mariadb('mysql://localhost/shop')`.
 */

import { requireOptions } from '../../ports/arguments.ts'
import type { BranchDatabase } from '../../ports/database-store.ts'
import type { Driver } from '../../ports/driver.ts'
import { type MigrateOption, migrateOption } from '../../ports/options/migrate-option.ts'
import { checkOptionNames, optionNames } from '../../ports/options/option-names.ts'
import type { Database } from '../../ports/transaction.ts'
import { ensureSchema } from '../../runtime/migrations/sql-target.ts'
import { driverOutages } from '../shared/connection/outages.ts'
import { noClientError } from '../shared/connection/url.ts'
import { publishPool } from '../shared/pool-snapshot.ts'
import { mariadbBranches } from './branches.ts'
import { type Mysql2Pool, mariadbConnection } from './client.ts'
import { type Mysql2Transaction, mariadbDatabase, mariadbTransactions } from './database.ts'
import { mariadbLeases } from './leases.ts'
import { mariadbLogs } from './logs/logs.ts'
import { mariadbQueues } from './queues.ts'
import { mariadbRates } from './rates/rates.ts'
import { mariadbRecords } from './records.ts'
import { mariadbStoreSchema } from './schema.ts'
import { urlPool } from './server/url-pool.ts'

export interface MariadbOptions extends MigrateOption {}

const names = optionNames<MariadbOptions>({ migrate: true })

export interface Mysql2CallbackPool {
  promise(): Mysql2Pool
}

/**
 * Creates a driver for MariaDB 10.6 or newer, with leases, records, queues, logs, rates and `database`. On MySQL only
 * `database` works. Tables and procedures begin with `holdfast_` and are created at first use. Processes find each
 * other's changes by polling.
 * @param server A `mysql://` or `mariadb://` URL, which needs the package `mysql2`: the driver opens a pool and closes
 * it when the node stops. Or your mysql2 pool, which stays open.
 * @example
 * const shop = holdfast({ namespace: 'shop', otherwise: mariadb('mysql://localhost:3306/shop') })
 */
export function mariadb(
  server: string | Mysql2Pool | Mysql2CallbackPool,
  options?: MariadbOptions,
): Driver<'leases' | 'records' | 'queues' | 'logs' | 'rates' | 'database'> &
  BranchDatabase<Mysql2Transaction> &
  Database<Mysql2Transaction> {
  const owned = typeof server === 'string' ? urlPool(server) : undefined
  const promised = owned ?? promisedPool(server)
  requireOptions('options of mariadb()', options)
  const migrate = migrateOption(options)
  return {
    ...mariadbTransactions(promised),
    migrate,
    name: 'mariadb',
    offers: { leases: true, records: true, queues: true, logs: true, rates: true, database: true },
    branches: (runtime) => mariadbBranches(promised, runtime, migrate),
    async open(context) {
      checkOptionNames(context, 'mariadb()', options, names)
      const { runtime, namespace, observer } = context
      const { timers } = runtime
      const { pool, release } = (await owned?.retain(timers)) ?? { pool: promised }
      const { outages, close: endReports } = driverOutages(context)
      const database = { ...mariadbDatabase(pool), migrate }
      const connection = mariadbConnection(pool, {
        timers,
        outages,
        prepare: (run) =>
          ensureSchema({ runtime, observer }, { ...database, run }, mariadbStoreSchema),
      })
      const records = mariadbRecords(connection, { timers, namespace })
      const queues = mariadbQueues(connection, { runtime, namespace })
      const logs = mariadbLogs(connection, { runtime, namespace })
      // mysql2 has no public counts.
      const inner = Object(Object(pool).pool)
      const withdraw = publishPool(observer, 'mariadb', () => ({
        open: inner._allConnections?.length,
        idle: inner._freeConnections?.length,
        waiting: inner._connectionQueue?.length,
        connectionsMax: inner.config?.connectionLimit,
      }))
      return {
        leases: mariadbLeases(connection, { runtime, namespace }),
        records,
        queues,
        logs,
        rates: mariadbRates(connection, { timers, namespace }),
        database,
        async close() {
          endReports()
          withdraw()
          await Promise.all([queues.close(), logs.close()])
          records.close()
          connection.close()
          await release?.()
        },
      }
    },
  }
}

/** @throws {InvalidArgumentError} */
function promisedPool(given: unknown): Mysql2Pool {
  const pool: Partial<Mysql2Pool> = Object(given).promise?.() ?? Object(given)
  if (typeof pool.query === 'function' && typeof pool.getConnection === 'function')
    return pool as Mysql2Pool
  throw noClientError('pool of mariadb()', given, 'a pool of mysql2, or a mysql:// URL')
}
