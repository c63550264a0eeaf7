/**
 * The schemas of the Postgres driver. To change one, append a migration: CONTRIBUTING.md has the rules.
 *
 * Release 0.2 refuses any format but 1, and reinstalls its functions unless `holdfast_format` holds the digest of its
 * script. So both values stay as they are, and a changed function gets a new name.
 */

import { ConfigurationError, FormatTooNewError } from '../../../errors.ts'
import type { RunSql, SqlMigration, SqlSchema } from '../../../runtime/migrations/sql-schema.ts'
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
import { script as sharedLeaseFunctions } from '../migrations/001-baseline-shared-leases.sql'
import { statements as topicPositions } from '../migrations/002-topic-positions.sql'
import { statements as queueVacuum } from '../migrations/003-queue-vacuum.sql'
import { statements as queuePositionOwner } from '../migrations/004-queue-position-owner.sql'
import { statements as queueScanPositions } from '../migrations/005-queue-scan-positions.sql'
import { statements as leaseLookups } from '../migrations/006-lease-lookups.sql'
import { statements as rateChanges } from '../migrations/007-rate-changes.sql'
import { statements as topicReads } from '../migrations/008-topic-reads.sql'
import { statements as queueArrivals } from '../migrations/009-queue-arrivals.sql'
import { statements as topicSearchPath } from '../migrations/010-topic-search-path.sql'
import { statements as savedRates } from '../migrations/011-saved-rates.sql'
import { statements as queueByteLimit } from '../migrations/012-queue-byte-limit.sql'
import { statements as rateSteps } from '../migrations/013-rate-steps.sql'
import { statements as leasePriority } from '../migrations/014-lease-priority.sql'
import { script as searchTables } from '../search/migrations/001-baseline.sql'
import { statements as searchNumbers } from '../search/migrations/002-numbers.sql'

/** Must agree with `001-baseline-format-row.sql`. */
export const format = 1

const script =
  leaseTables +
  sharedLeaseFunctions +
  registryTables +
  recordTables +
  queueTables +
  logTables +
  rateTables

export const positionMigration: SqlMigration = { name: 'topic-positions', postgres: topicPositions }

export const vacuumMigration: SqlMigration = { name: 'queue-vacuum', postgres: queueVacuum }

export const sequenceOwnerMigration: SqlMigration = {
  name: 'queue-position-owner',
  postgres: queuePositionOwner,
}

export const exchangeMigration: SqlMigration = {
  name: 'queue-scan-positions',
  altersTable: 'holdfast_queue_consumer',
  postgres: queueScanPositions,
}

export const leaseLookupMigration: SqlMigration = { name: 'lease-lookups', postgres: leaseLookups }

export const rateChangeMigration: SqlMigration = { name: 'rate-changes', postgres: rateChanges }

export const readMigration: SqlMigration = { name: 'topic-reads', postgres: topicReads }

export const arrivalsMigration: SqlMigration = {
  name: 'queue-arrivals',
  altersTable: 'holdfast_queue_message',
  postgres: queueArrivals,
}

export const searchPathMigration: SqlMigration = {
  name: 'topic-search-path',
  altersTable: 'holdfast_log_entry',
  postgres: topicSearchPath,
}

export const savedRatesMigration: SqlMigration = { name: 'saved-rates', postgres: savedRates }

export const byteLimitMigration: SqlMigration = {
  name: 'queue-byte-limit',
  postgres: queueByteLimit,
}

export const rateStepsMigration: SqlMigration = { name: 'rate-steps', postgres: rateSteps }

export const leasePriorityMigration: SqlMigration = {
  name: 'lease-priority',
  postgres: leasePriority,
}

export const postgresStoreSchema: SqlSchema = {
  name: 'stores',
  check: requireFormat,
  baseline: { postgres: [formatTable, script, formatRow] },
  migrations: [
    positionMigration,
    vacuumMigration,
    sequenceOwnerMigration,
    exchangeMigration,
    leaseLookupMigration,
    rateChangeMigration,
    readMigration,
    arrivalsMigration,
    searchPathMigration,
    savedRatesMigration,
    byteLimitMigration,
    rateStepsMigration,
    leasePriorityMigration,
  ],
}

export const advisoryLockSchema: SqlSchema = {
  name: 'advisory-locks',
  baseline: { postgres: [advisoryTables] },
  migrations: [],
}

/** Only indexes of format 2 need it, so a role without DDL privileges keeps its older ones. */
export const searchNumbersMigration: SqlMigration = {
  name: 'numbers',
  isOptional: true,
  altersTable: 'holdfast_search_document',
  postgres: searchNumbers,
}

export const searchSchema: SqlSchema = {
  name: 'search',
  baseline: { postgres: [searchTables] },
  migrations: [searchNumbersMigration],
}

export const cacheSchema: SqlSchema = {
  name: 'cache',
  baseline: { postgres: [cacheTables] },
  migrations: [],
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
