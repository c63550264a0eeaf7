/**
 * The driver behind both `mysql()` and `mariadb()`. `server/mysql-syntax.ts` has the SQL in which the two engines differ.
 */
import { requireOptions } from '../../ports/arguments.ts'
import type { BranchDatabase, DatabaseStore } from '../../ports/database-store.ts'
import type { Driver } from '../../ports/driver.ts'
import { type MigrateOption, migrateOption } from '../../ports/options/migrate-option.ts'
import { checkOptionNames, optionNames } from '../../ports/options/option-names.ts'
import type { Database } from '../../ports/transaction.ts'
import type { Timers } from '../../runtime/clock.ts'
import { ensureSchema } from '../../runtime/migrations/sql-target.ts'
import { listSqlNamespaces } from '../shared/connection/namespaces.ts'
import { driverOutages } from '../shared/connection/outages.ts'
import { noClientError } from '../shared/connection/url.ts'
import { publishPool } from '../shared/pool-snapshot.ts'
import { attachStoredValues } from '../shared/stored-values/store-columns.ts'
import { mariadbBranches } from './branches.ts'
import { type Mysql2Pool, mariadbConnection } from './client.ts'
import { type Mysql2Transaction, mariadbDatabase, mariadbTransactions } from './database.ts'
import { mariadbJobs } from './jobs/jobs.ts'
import { mariadbLeases } from './leases.ts'
import { mariadbLogs } from './logs/logs.ts'
import { mariadbQueues } from './queues.ts'
import { mariadbRates } from './rates/rates.ts'
import { mariadbRecords } from './records.ts'
import { mariadbStoreSchema, mysqlStoreSchema } from './schema.ts'
import { mariadbError, type Product } from './server/errors.ts'
import { examineServer } from './server/examine.ts'
import { readMoveMark, requireUnaffected } from './server/move-mark.ts'
import { corePool } from './server/mysql2.ts'
import { urlPool } from './server/url-pool.ts'

const names = optionNames<MigrateOption>({ migrate: true })

export interface Mysql2CallbackPool {
  promise(): Mysql2Pool
}

export type Mysql2Driver = Driver<
  'leases' | 'records' | 'queues' | 'logs' | 'rates' | 'jobs' | 'database'
> &
  BranchDatabase<Mysql2Transaction> &
  Database<Mysql2Transaction>

/** The product only names the driver. Its SQL follows the version that the server reports. */
export function mysql2Driver(
  product: Product,
  server: string | Mysql2Pool | Mysql2CallbackPool,
  options?: MigrateOption,
): Mysql2Driver {
  const name = product.toLowerCase()
  const owned = typeof server === 'string' ? urlPool(server, `${name}()`) : undefined
  const promised = owned ?? promisedPool(server, `${name}()`)
  requireOptions(`options of ${name}()`, options)
  const migrate = migrateOption(options)
  const retain = async (timers: Timers) =>
    (await owned?.retain(timers)) ?? { pool: promised, release: async () => {} }
  return {
    ...mariadbTransactions(promised, product),
    migrate,
    name,
    offers: {
      leases: true,
      records: true,
      queues: true,
      logs: true,
      rates: true,
      jobs: true,
      database: true,
    },
    branches: (runtime) => mariadbBranches(promised, runtime, { migrate, product }),
    async namespaces({ runtime }) {
      const { release } = await retain(runtime.timers)
      return listSqlNamespaces(mariadbTransactions(promised, product))
        .catch((error: unknown) => Promise.reject(mariadbError(error, 'not sent', product)))
        .finally(release)
    },
    async examine(context) {
      const { pool, release } = await retain(context.runtime.timers)
      return examineServer(pool, context.runtime, product).finally(release)
    },
    async transfer(context) {
      const { mariadbTransfer } = await import('./transfer/open.ts')
      return mariadbTransfer(await retain(context.runtime.timers), context, { product, migrate })
    },
    async open(context) {
      checkOptionNames(context, `${name}()`, options, names)
      const { runtime, namespace, observer } = context
      const { timers } = runtime
      const { pool, release } = await retain(timers)
      const { outages, close: endReports } = driverOutages(context)
      let wasDown = false
      const connection = mariadbConnection(pool, {
        ...{ runtime, product, outages, context },
        async prepare(kind) {
          if (wasDown) await requireUnaffected(database, context)
          await ensureSchema(
            context,
            database,
            kind === 'mysql' ? mysqlStoreSchema : mariadbStoreSchema,
          )
        },
      })
      const database: DatabaseStore = { ...mariadbDatabase(connection.connections), migrate }
      // A server that is down does not stop the node from starting. The first call reads the settings again, and fails.
      const reading = context.ports?.length ? connection.settings() : undefined
      const moveMark = await reading
        ?.then(() => readMoveMark(database, context))
        .catch(() => {
          wasDown = true
          return undefined
        })
      const records = mariadbRecords(connection, { timers, namespace })
      const queues = mariadbQueues(connection, { runtime, namespace })
      const logs = mariadbLogs(connection, { runtime, namespace })
      const jobs = mariadbJobs(connection, database, context)
      attachStoredValues({ queues, logs, jobs }, database, namespace)
      const core = corePool(pool)
      const withdraw =
        core &&
        publishPool(observer, name, () => ({
          open: core._allConnections.length,
          idle: core._freeConnections.length,
          waiting: core._connectionQueue.length,
          connectionsMax: core.config.connectionLimit,
        }))
      return {
        leases: mariadbLeases(connection, { runtime, namespace }),
        records,
        queues,
        logs,
        rates: mariadbRates(connection, { timers, namespace }),
        jobs,
        database,
        moveMark,
        async close() {
          endReports()
          withdraw?.()
          await Promise.all([queues.close(), logs.close()])
          records.close()
          await connection.close()
          await release()
        },
      }
    },
  }
}

/** @throws {InvalidArgumentError} */
function promisedPool(given: unknown, driver: string): Mysql2Pool {
  const pool: Partial<Mysql2Pool> = Object(given).promise?.() ?? Object(given)
  if (typeof pool.query === 'function' && typeof pool.getConnection === 'function')
    return pool as Mysql2Pool
  throw noClientError(`pool of ${driver}`, given, 'a pool of mysql2, or a mysql:// URL')
}
