/**
 * The tables of Holdfast's own SQLite file, as scripts in the order in which they came. The number of scripts applied
 * is the format version of everything stored in the file; a process with fewer scripts refuses to open it. Never edit a
 * released script: append.
 */

import { errorText } from '../../errors/describe-error.ts'
import { isHoldfastError } from '../../errors.ts'
import { lazyModule } from '../../runtime/lazy-module.ts'
import type { Runtime } from '../../runtime/runtime.ts'
import type { SqlFile, SqlOpenOptions } from '../../runtime/sql.ts'
import { counterTable } from './due-clock.ts'
import { leaseTables } from './leases/lease-tables.ts'
import { logTables } from './logs/tables.ts'
import { queueTables } from './queues/tables.ts'
import { rateTables } from './rates/tables.ts'
import { recordTables } from './records/record-tables.ts'
import { registryTables } from './registry/registry-statements.ts'

/**
 * Files of release 0.1 have one script applied, and different tables under the names used here. The first script therefore
 * creates a marker table that they lack, and the second fails without it.
 */
const createFormatMarker = `
  CREATE TABLE holdfast_format (since TEXT NOT NULL) STRICT;
  INSERT INTO holdfast_format VALUES ('0.2');
`
const requireFormatMarker = `
  UPDATE holdfast_format SET since = since;
`

export const migrations: readonly string[] = [
  createFormatMarker,
  requireFormatMarker +
    counterTable +
    leaseTables +
    registryTables +
    recordTables +
    queueTables +
    logTables +
    rateTables,
]

const loadUpgrade = lazyModule(() => import('../../compat/data/sqlite/upgrade.ts'))

/** Opens the file, and first upgrades it if release 0.1 wrote it. @throws as `SqlEngine.open` does. */
export async function openFile(
  runtime: Runtime,
  path: string,
  options: Pick<SqlOpenOptions, 'hasExternalCheckpoints' | 'whileOpening'> = {},
): Promise<SqlFile> {
  const open = (): Promise<SqlFile> => runtime.sql.open({ path, migrations, ...options })
  const isOld = (error: unknown): boolean =>
    errorText(error).includes('no such table: holdfast_format')
  try {
    return await open()
  } catch (error) {
    const isBusy = isHoldfastError(error) && error.code === 'busy'
    if (!(isBusy ? await isBeingUpgraded(runtime, path) : isOld(error))) throw error
  }
  try {
    await (await loadUpgrade()).upgradeFile(runtime, path, migrations)
  } catch (failure) {
    // Another process may have upgraded it meanwhile.
    return open().catch((error: unknown) => Promise.reject(isOld(error) ? failure : error))
  }
  return open()
}

/** Upgrading a large file takes longer than an open waits for the lock. Only a file of 0.1 opens with one script and no lock. */
function isBeingUpgraded({ sql }: Runtime, path: string): Promise<boolean> {
  return sql.open({ path, migrations: [createFormatMarker], busyMs: 1 }).then(
    (file) => file.close().then(() => true),
    () => false, // the caller reports that the file is busy
  )
}
