/**
 * The schemas of the Postgres driver. To change a table, append a migration; a function is edited in `../routines`.
 * CONTRIBUTING.md has the rules.
 */

import { ConfigurationError, FormatTooNewError } from '../../../core/errors/errors.ts'
import type {
  RunSql,
  SqlMigration,
  SqlSchema,
} from '../../../core/runtime/migrations/sql-schema.ts'
import { script as advisoryTables } from '../advisory/migrations/001-baseline.sql'
import { script as cacheTables } from '../cache/migrations/001-baseline.sql'
import { script as formatRow } from '../migrations/001-baseline-format-row.sql'
import { script as formatTable } from '../migrations/001-baseline-format-table.sql'
import { script as leaseTables } from '../migrations/001-baseline-leases.sql'
import { script as logTables } from '../migrations/001-baseline-logs.sql'
import { script as queueTables } from '../migrations/001-baseline-queues.sql'
import { script as rateTables } from '../migrations/001-baseline-rates.sql'
import { script as recordTables } from '../migrations/001-baseline-records.sql'
import { script as registryTables } from '../migrations/001-baseline-registry.sql'
import { statements as topicPositions } from '../migrations/002-topic-positions.sql'
import { statements as queueVacuum } from '../migrations/003-queue-vacuum.sql'
import { statements as queuePositionOwner } from '../migrations/004-queue-position-owner.sql'
import { statements as queueScanPositions } from '../migrations/005-queue-scan-positions.sql'
import { statements as queueArrivals } from '../migrations/009-queue-arrivals.sql'
import { statements as topicSearchPath } from '../migrations/010-topic-search-path.sql'
import { statements as queueDigests } from '../migrations/011-queue-digests.sql'
import { routines as cacheRoutines } from '../routines/cache.sql'
import { routines as leaseRoutines } from '../routines/leases.sql'
import { routines as logRoutines } from '../routines/logs.sql'
import { routines as queueRoutines } from '../routines/queues.sql'
import { routines as rateRoutines } from '../routines/rates.sql'
import { routines as recordRoutines } from '../routines/records.sql'
import { routines as searchRoutines } from '../routines/search.sql'
import { script as searchTables } from '../search/migrations/001-baseline.sql'
import { statements as searchNumbers } from '../search/migrations/002-numbers.sql'

/** Must agree with `001-baseline-format-row.sql`. */
export const format = 1

export const arrivalsMigration: SqlMigration = {
  name: 'queue-arrivals',
  altersTable: 'holdfast_queue_message',
  postgres: queueArrivals,
}

export const postgresStoreSchema: SqlSchema = {
  name: 'stores',
  check: requireFormat,
  baseline: {
    postgres: [
      formatTable,
      leaseTables,
      registryTables,
      recordTables,
      queueTables,
      logTables,
      rateTables,
      formatRow,
    ],
  },
  migrations: [
    { name: 'topic-positions', hadRoutines: true, postgres: topicPositions },
    { name: 'queue-vacuum', postgres: queueVacuum },
    { name: 'queue-position-owner', postgres: queuePositionOwner },
    {
      name: 'queue-scan-positions',
      hadRoutines: true,
      altersTable: 'holdfast_queue_consumer',
      postgres: queueScanPositions,
    },
    arrivalsMigration,
    { name: 'topic-search-path', altersTable: 'holdfast_log_entry', postgres: topicSearchPath },
    { name: 'queue-digests', altersTable: 'holdfast_queue_seen', postgres: queueDigests },
  ],
  // The entries of a log need none: on another server their transaction ids jump, and those come first in a position.
  numbered: [
    { table: 'holdfast_queue', column: 'id' },
    { table: 'holdfast_queue_consumer', column: 'id' },
    { table: 'holdfast_queue_message', column: 'row_id' },
    {
      table: 'holdfast_queue_message',
      column: 'position',
      where: "state = 'd'",
      order: 'queue DESC, position DESC',
    },
    { table: 'holdfast_log', column: 'id' },
    // `002-topic-positions.sql` sets the sequence back below larger ids.
    { table: 'holdfast_log_group', column: 'id', where: 'id < 1000000000' },
  ],
  routines: {
    postgres: [
      ...leaseRoutines,
      ...recordRoutines,
      ...queueRoutines,
      ...logRoutines,
      ...rateRoutines,
    ],
  },
}

export const advisoryLockSchema: SqlSchema = {
  name: 'advisory-locks',
  baseline: { postgres: [advisoryTables] },
  migrations: [],
}

export const searchSchema: SqlSchema = {
  name: 'search',
  baseline: { postgres: [searchTables] },
  migrations: [
    {
      name: 'numbers',
      hadRoutines: true,
      altersTable: 'holdfast_search_document',
      postgres: searchNumbers,
    },
  ],
  routines: { postgres: searchRoutines },
}

export const cacheSchema: SqlSchema = {
  name: 'cache',
  baseline: { postgres: [cacheTables] },
  migrations: [],
  routines: { postgres: cacheRoutines },
}

async function requireFormat(run: RunSql): Promise<void> {
  const tables = await run("select 1 where to_regclass('holdfast_format') is not null")
  const [row] = tables.length === 0 ? [] : await run('select format from holdfast_format')
  const found = Number(row?.format ?? format)
  if (found === format) return
  const description = `the tables of Holdfast in this Postgres have format ${found}`
  const details = { found, expected: format }
  if (found < format) {
    throw new ConfigurationError(
      `${description}, which no release has written. Nothing was changed`,
      {
        details,
      },
    )
  }
  throw new FormatTooNewError(
    `${description}, of a newer version; this one reads format ${format}. Nothing was changed: upgrade this process`,
    { details },
  )
}
