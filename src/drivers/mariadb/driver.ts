/**
 * MariaDB as a driver for `holdfast()`: `otherwise: mariadb(pool)`.
 */

import { InvalidArgumentError } from '../../errors.ts'
import { requireGiven, requireOptions } from '../../ports/arguments.ts'
import type { BranchDatabase } from '../../ports/database-store.ts'
import type { Driver } from '../../ports/driver.ts'
import { type MigrateOption, migrateOption } from '../../ports/options/migrate-option.ts'
import type { Database } from '../../ports/transaction.ts'
import { ensureSchema } from '../../runtime/migrations/sql-target.ts'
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

export interface MariadbOptions extends MigrateOption {}

export interface Mysql2CallbackPool {
  promise(): Mysql2Pool
}

/**
 * Leases, records, queues, logs and rates in your MariaDB (10.6 or later), and the database itself for what joins your transactions, also in
 * MySQL. Tables and procedures begin with `holdfast_` and are made when first needed. There are no notifications between
 * processes: others find a change when they look.
 * @param pool of mysql2, with promises or with callbacks. It stays open when the node stops.
 */
export function mariadb(
  pool: Mysql2Pool | Mysql2CallbackPool,
  options?: MariadbOptions,
): Driver<'leases' | 'records' | 'queues' | 'logs' | 'rates' | 'database'> &
  BranchDatabase<Mysql2Transaction> &
  Database<Mysql2Transaction> {
  requireGiven('pool of mariadb()', pool)
  const promised = 'promise' in pool ? pool.promise() : pool
  if (typeof promised.query !== 'function' || typeof promised.getConnection !== 'function') {
    throw new InvalidArgumentError('pool of mariadb() has no query; expected a pool of mysql2')
  }
  requireOptions('options of mariadb()', options)
  const migrate = migrateOption(options)
  return {
    ...mariadbTransactions(promised),
    migrate,
    name: 'mariadb',
    offers: { leases: true, records: true, queues: true, logs: true, rates: true, database: true },
    branches: (runtime) => mariadbBranches(promised, runtime, migrate),
    async open({ runtime, namespace, observer }) {
      const { timers } = runtime
      const database = { ...mariadbDatabase(promised), migrate }
      const connection = mariadbConnection(promised, {
        timers,
        prepare: (run) =>
          ensureSchema({ runtime, observer }, { ...database, run }, mariadbStoreSchema),
      })
      const records = mariadbRecords(connection, { timers, namespace })
      const queues = mariadbQueues(connection, { runtime, namespace })
      const logs = mariadbLogs(connection, { runtime, namespace })
      // mysql2 has no public counts.
      const inner = Object(Object(promised).pool)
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
          withdraw()
          await Promise.all([queues.close(), logs.close()])
          records.close()
          connection.close()
        },
      }
    },
  }
}
