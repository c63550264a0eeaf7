/**
 * The tables of Holdfast's own SQLite file, as scripts in the order in which they came. The number of scripts applied
 * is the format version of everything stored in the file; a process with fewer scripts refuses to open it. Never edit a
 * released script: append.
 */

import { errorText } from '../../core/errors/describe-error.ts'
import { isHoldfastError } from '../../core/errors/errors.ts'
import { lazyModule } from '../../core/runtime/lazy-module.ts'
import type { Runtime } from '../../core/runtime/runtime.ts'
import type { SqlFile, SqlOpenOptions } from '../../core/runtime/sql.ts'
import { script as createFormatMarker } from './migrations/001-format-marker.sql'
import { script as counterTable } from './migrations/002-counter.sql'
import { script as requireFormatMarker } from './migrations/002-format-check.sql'
import { script as leaseTables } from './migrations/002-leases.sql'
import { script as logTables } from './migrations/002-logs.sql'
import { script as queueTables } from './migrations/002-queues.sql'
import { script as rateTables } from './migrations/002-rates.sql'
import { script as recordTables } from './migrations/002-records.sql'
import { script as registryTables } from './migrations/002-registry.sql'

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

const loadUpgrade = lazyModule(() => import('./format-1/upgrade.ts'))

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
