/**
 * The schemas of the Postgres driver. To change one, append a migration: CONTRIBUTING.md has the rules.
 *
 * Release 0.2 refuses any format but 1, and reinstalls its functions unless `holdfast_format` holds the digest of its
 * script. So both values stay as they are, and a changed function gets a new name.
 */

import { ConfigurationError, FormatTooNewError } from '../../../errors.ts'
import type { RunSql, SqlSchema } from '../../../runtime/migrations/sql-schema.ts'
import { advisoryTables } from '../advisory/tables.ts'
import { cacheTables } from '../cache/tables.ts'
import { leaseTables } from '../lease-tables.ts'
import { logTables } from '../logs/logs.ts'
import { positionMigration } from '../logs/position-tables.ts'
import { readMigration } from '../logs/read-function.ts'
import { leaseLookupMigration } from '../positions/lease-functions.ts'
import { arrivalsMigration } from '../queue/arrivals-index.ts'
import { exchangeMigration } from '../queue/exchange-function.ts'
import { queueTables } from '../queue/functions.ts'
import { sequenceOwnerMigration, vacuumMigration } from '../queue/tables.ts'
import { rateChangeMigration, rateTables } from '../rates/tables.ts'
import { recordTables } from '../record-tables.ts'
import { registryTables } from '../registry-tables.ts'
import { searchTables } from '../search/tables.ts'
import { sharedLeaseFunctions } from '../shared-lease-tables.ts'

export const format = 1
/** The digest of `script`, as release 0.2 computes it. */
const scriptDigest = '17bd183088a3788d'

const script =
  leaseTables +
  sharedLeaseFunctions +
  registryTables +
  recordTables +
  queueTables +
  logTables +
  rateTables

export const postgresStoreSchema: SqlSchema = {
  name: 'stores',
  check: requireFormat,
  baseline: {
    postgres: [
      `create table if not exists holdfast_format (
  is_only boolean primary key default true check (is_only), format int not null, digest text not null)`,
      script,
      `insert into holdfast_format (format, digest) values (${format}, '${scriptDigest}')
on conflict (is_only) do update set digest = excluded.digest`,
    ],
  },
  migrations: [
    positionMigration,
    vacuumMigration,
    sequenceOwnerMigration,
    exchangeMigration,
    leaseLookupMigration,
    rateChangeMigration,
    readMigration,
    arrivalsMigration,
  ],
}

export const advisoryLockSchema: SqlSchema = {
  name: 'advisory-locks',
  baseline: { postgres: [advisoryTables] },
  migrations: [],
}

export const searchSchema: SqlSchema = {
  name: 'search',
  baseline: { postgres: [searchTables] },
  migrations: [],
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
