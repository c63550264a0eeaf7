/**
 * Builds the store of each port on an open SQLite file. `stores.ts` loads this module while the file opens.
 */

import { ensureSchema } from '../../core/runtime/migrations/sql-target.ts'
import type { SqlFile } from '../../core/runtime/sql.ts'
import { attachStoredValues } from '../shared/stored-values/store-columns.ts'
import { sqliteCache } from './cache/cache.ts'
import { databaseFromFile } from './database.ts'
import { sqliteJobs } from './jobs/jobs.ts'
import { sqliteLeases } from './leases/leases.ts'
import { sqliteLogs } from './logs/logs.ts'
import { sqliteQueues } from './queues/queues.ts'
import { sqliteRates } from './rates/rates.ts'
import { moveMarkerStatement } from './records/record-statements.ts'
import { sqliteRecords } from './records/records.ts'
import { sqliteRegistry } from './registry/registry.ts'
import { sqliteStoreSchema } from './schema.ts'
import { sqliteSearch } from './search/search.ts'
import type { SqliteStores, SqliteStoresOptions } from './store-types.ts'

/** Closing the stores closes the file. If this throws, the file stays open. */
export async function createFileStores(
  file: SqlFile,
  options: SqliteStoresOptions,
): Promise<SqliteStores> {
  // `migrate()` opens the file with no ports, to see what is pending.
  if (options.ports?.length !== 0)
    await ensureSchema(options, databaseFromFile(file), sqliteStoreSchema)
  const database = databaseFromFile(file)
  const queues = sqliteQueues(file, options)
  const logs = sqliteLogs(file, options)
  const records = sqliteRecords(file, options)
  const jobs = sqliteJobs(file, database, options)
  attachStoredValues({ queues, logs, jobs }, database, options.namespace)
  let moveMark: string | undefined
  const leases = await sqliteLeases(file, options, {
    statement: moveMarkerStatement(options.namespace),
    onResult(result) {
      moveMark = result?.rows[0]?.value as string | undefined
    },
  })
  return {
    leases,
    moveMark,
    registry: sqliteRegistry(file, options),
    records,
    queues,
    database,
    logs,
    cache: sqliteCache(file, options),
    rates: sqliteRates(file, options),
    search: sqliteSearch(file, options),
    jobs,
    async close() {
      await Promise.all([queues.close(), logs.close()])
      await file.close()
    },
  }
}
