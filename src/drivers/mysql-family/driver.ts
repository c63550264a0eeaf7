/**
 * The driver behind both `mysql()` and `mariadb()`. `migrations/` has its tables, and `routines/` its procedures.
 */

import { requireOptions } from '../../core/options/arguments.ts'
import { type MigrateOption, migrateOption } from '../../core/options/migrate-option.ts'
import { checkOptionNames, optionNames } from '../../core/options/option-names.ts'
import { owningPools } from '../../core/options/pool-holds.ts'
import type { BranchDatabase, DatabaseStore } from '../../core/ports/database-store.ts'
import type { Driver } from '../../core/ports/driver.ts'
import type { Database } from '../../core/ports/transaction.ts'
import type { Timers } from '../../core/runtime/clock.ts'
import { ensureSchema } from '../../core/runtime/migrations/sql-target.ts'
import { locationOf } from '../shared/connection/location.ts'
import { listSqlNamespaces } from '../shared/connection/namespaces.ts'
import { driverOutages } from '../shared/connection/outages.ts'
import { noClientError } from '../shared/connection/url.ts'
import { publishPool } from '../shared/pool-snapshot.ts'
import { attachStoredValues } from '../shared/stored-values/store-columns.ts'
import { mysqlBranches } from './branches.ts'
import { mysqlCache } from './cache/cache.ts'
import { createMysqlConnection, type Mysql2Pool } from './client.ts'
import { type Mysql2Transaction, mysqlDatabase, mysqlTransactions } from './database.ts'
import { mysqlJobs } from './jobs/jobs.ts'
import { mysqlLeases } from './leases/leases.ts'
import { mysqlLogs } from './logs/logs.ts'
import { mysqlQueues } from './queues.ts'
import { mysqlRates } from './rates/rates.ts'
import { mysqlRecords } from './records.ts'
import { mysqlRegistry } from './registry/registry.ts'
import { mysqlSchemas } from './schema.ts'
import { diagnoseServer } from './server/diagnose.ts'
import { type Product, toMysqlError } from './server/errors.ts'
import { createMoveGuard } from './server/move-marker.ts'
import { corePool } from './server/mysql2.ts'
import { createUrlPool } from './server/url-pool.ts'

const knownOptions = optionNames<MigrateOption>({ migrate: true })

export interface Mysql2CallbackPool {
  promise(): Mysql2Pool
}

export type Mysql2Driver = Driver<
  'leases' | 'registry' | 'records' | 'queues' | 'logs' | 'rates' | 'jobs' | 'cache' | 'database'
> &
  BranchDatabase<Mysql2Transaction> &
  Database<Mysql2Transaction>

/** The product only names the driver. Its SQL follows the version that the server reports. */
export function createMysql2Driver(
  product: Product,
  server: string | Mysql2Pool | Mysql2CallbackPool,
  options?: MigrateOption,
): Mysql2Driver {
  const name = product.toLowerCase()
  const owned = typeof server === 'string' ? createUrlPool(server, `${name}()`) : undefined
  const promisePool = owned ?? toPromisePool(server, `${name}()`)
  requireOptions(`options of ${name}()`, options)
  const migrate = migrateOption(options)
  const retain = async (timers: Timers) =>
    (await owned?.retain(timers)) ?? { pool: promisePool, release: async () => {} }
  return {
    ...mysqlTransactions(promisePool, product),
    ...owningPools(owned?.hold),
    migrate,
    name,
    location: locationOf(server),
    offers: {
      leases: true,
      registry: true,
      records: true,
      queues: true,
      logs: true,
      rates: true,
      jobs: true,
      cache: true,
      database: true,
    },
    branches: (runtime) => mysqlBranches(promisePool, runtime, { migrate, product }),
    async namespaces({ runtime }) {
      const { release } = await retain(runtime.timers)
      return listSqlNamespaces(mysqlTransactions(promisePool, product))
        .catch((error: unknown) => Promise.reject(toMysqlError(error, 'not sent', product)))
        .finally(release)
    },
    async examine(context) {
      const { pool, release } = await retain(context.runtime.timers)
      return diagnoseServer(pool, context.runtime, product).finally(release)
    },
    async transfer(context) {
      const { mysqlTransfer } = await import('./transfer/open.ts')
      return mysqlTransfer(await retain(context.runtime.timers), context, { product, migrate })
    },
    async open(context) {
      checkOptionNames(context, `${name}()`, options, knownOptions)
      const { runtime, namespace, observer } = context
      const { timers } = runtime
      const { pool, release } = await retain(timers)
      const { outages, close: closeOutages } = driverOutages(context)
      const moveGuard = createMoveGuard(context, owned !== undefined)
      // `prepare` runs before the first statement, by when `database` below exists.
      const connection = createMysqlConnection(pool, {
        runtime,
        product,
        outages,
        context,
        beforeStatement: moveGuard.beforeStatement,
        async prepare(kind) {
          await moveGuard.ensureChecked(database)
          await ensureSchema(context, database, mysqlSchemas[kind].stores)
        },
      })
      const database: DatabaseStore = {
        ...mysqlDatabase(connection.connections),
        migrate,
        mayHaveMoved: moveGuard.mayHaveMoved,
      }
      // A server that is down does not stop the node from starting. The first call reads the settings again, and fails.
      const pendingSettings = context.ports?.length ? connection.settings() : undefined
      const moveMark = await pendingSettings
        ?.then(() => moveGuard.open(database))
        .catch(() => undefined)
      const leases = mysqlLeases(connection, { runtime, namespace })
      const records = mysqlRecords(connection, { runtime, namespace })
      const queues = mysqlQueues(connection, { runtime, namespace })
      const logs = mysqlLogs(connection, { runtime, namespace })
      const jobs = mysqlJobs(connection, database, context)
      attachStoredValues({ queues, logs, jobs }, database, namespace)
      const core = corePool(pool)
      const unpublishPool =
        core &&
        publishPool(observer, name, () => ({
          open: core._allConnections.length,
          idle: core._freeConnections.length,
          waiting: core._connectionQueue.length,
          connectionsMax: core.config.connectionLimit,
        }))
      return {
        leases,
        registry: mysqlRegistry(connection, database, context),
        records,
        queues,
        logs,
        rates: mysqlRates(connection, { timers, namespace }),
        jobs,
        cache: mysqlCache(connection, database, context),
        database,
        moveMark,
        async close() {
          closeOutages()
          unpublishPool?.()
          await Promise.all([queues.close(), logs.close()])
          records.close()
          leases.close()
          await connection.close()
          await release()
        },
      }
    },
  }
}

/** @throws {InvalidArgumentError} */
function toPromisePool(value: unknown, driver: string): Mysql2Pool {
  const pool: Partial<Mysql2Pool> = Object(value).promise?.() ?? Object(value)
  if (typeof pool.query === 'function' && typeof pool.getConnection === 'function')
    return pool as Mysql2Pool
  throw noClientError(`pool of ${driver}`, value, 'a pool of mysql2, or a mysql:// URL')
}
