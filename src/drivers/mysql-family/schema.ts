/**
 * The schemas of the MySQL and MariaDB drivers. To change a table, append a migration. To change a procedure, edit it in
 * `routines/`. CONTRIBUTING.md has the rules.
 */

import {
  type InstalledNames,
  installedNames,
  type Routine,
} from '../../core/runtime/migrations/sql-routines.ts'
import type { SqlSchema } from '../../core/runtime/migrations/sql-schema.ts'
import { statements as cacheTables } from './cache/migrations/001-baseline.sql'
import { statements as jobTables } from './jobs/migrations/001-baseline.sql'
import { statements as jobBatches } from './jobs/migrations/002-batches.sql'
import { statements as jobByteLimits } from './jobs/migrations/003-byte-limits.sql'
import { statements as jobTimedPauses } from './jobs/migrations/004-timed-pauses.sql'
import { statements as leaseTables } from './migrations/001-baseline-leases.sql'
import { statements as logTables } from './migrations/001-baseline-logs.sql'
import { statements as positionSequence } from './migrations/001-baseline-queue-position.mariadb.sql'
import { statements as positionTable } from './migrations/001-baseline-queue-position.mysql.sql'
import { statements as queueTables } from './migrations/001-baseline-queues.sql'
import { statements as rateTables } from './migrations/001-baseline-rates.sql'
import { statements as recordTables } from './migrations/001-baseline-records.sql'
import { statements as leaseWaiters } from './migrations/009-lease-waiters.sql'
import { statements as queueDigests } from './migrations/010-queue-digests.sql'
import { statements as registryTables } from './registry/migrations/001-baseline.sql'
import { routines as cacheRoutines } from './routines/cache.sql'
import { routines as jobRoutines } from './routines/jobs.sql'
import { routines as leaseRoutines } from './routines/leases.sql'
import { routines as logRoutines } from './routines/logs.sql'
import { routines as queueRoutines } from './routines/queues.sql'
import { routines as rateRoutines } from './routines/rates.sql'
import { routines as recordRoutines } from './routines/records.sql'
import { routines as registryRoutines } from './routines/registry.sql'
import type { ServerKind } from './sql.ts'

/** Each is created at the first use of one of its ports. */
export type MysqlSchemas = Readonly<Record<'stores' | 'jobs' | 'cache' | 'registry', SqlSchema>>

const storeRoutines = [
  ...leaseRoutines,
  ...recordRoutines,
  ...queueRoutines,
  ...logRoutines,
  ...rateRoutines,
]

/**
 * The SQL files are written for MySQL. MariaDB has another name for the collation that compares byte by byte, including
 * trailing spaces, and before 11.1 for the variable.
 */
const forMariadb = (statement: string): string =>
  statement
    .replaceAll('utf8mb4_0900_bin', 'utf8mb4_nopad_bin')
    .replaceAll('@@transaction_isolation', '@@tx_isolation')

function schemasFor(server: ServerKind): MysqlSchemas {
  const adapt = (statement: string): string =>
    server === 'mariadb' ? forMariadb(statement) : statement
  const tables = (...files: readonly (readonly string[])[]) => ({ mysql: files.flat().map(adapt) })
  const routines = (source: readonly Routine[]) => ({
    mysql: source.map((routine) => ({ ...routine, statement: adapt(routine.statement) })),
  })
  const position = server === 'mariadb' ? positionSequence : positionTable
  return {
    stores: {
      name: 'stores',
      baseline: tables(leaseTables, recordTables, position, queueTables, logTables, rateTables),
      // The numbers 2 to 8 had only procedures. Their names stay reserved, because stores list them as applied.
      migrations: [
        { name: 'lease-waiters', hadRoutines: true, ...tables(leaseWaiters) },
        { name: 'queue-digests', ...tables(queueDigests) },
      ],
      routines: routines(storeRoutines),
    },
    jobs: {
      name: 'jobs',
      baseline: tables(jobTables),
      migrations: [
        { name: 'batches', hadRoutines: true, ...tables(jobBatches) },
        { name: 'byte-limits', hadRoutines: true, ...tables(jobByteLimits) },
        { name: 'timed-pauses', hadRoutines: true, ...tables(jobTimedPauses) },
      ],
      routines: routines(jobRoutines),
    },
    cache: {
      name: 'cache',
      baseline: tables(cacheTables),
      migrations: [],
      routines: routines(cacheRoutines),
    },
    registry: {
      name: 'registry',
      baseline: tables(registryTables),
      migrations: [],
      routines: routines(registryRoutines),
    },
  }
}

export const mysqlSchemas: Readonly<Record<ServerKind, MysqlSchemas>> = {
  mysql: schemasFor('mysql'),
  mariadb: schemasFor('mariadb'),
}

const names: InstalledNames = installedNames([
  ...storeRoutines,
  ...jobRoutines,
  ...cacheRoutines,
  ...registryRoutines,
])

/** The name in the database of a procedure of `routines/`. It is the same on both servers. */
export const procedureName = (sourceName: string): string => names.get(sourceName) ?? sourceName
