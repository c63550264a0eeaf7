/**
 * The stores of one SQLite file: every port for the processes of one machine, with no server to install. Machines
 * never share the file.
 */

import { lazyModule } from '../../core/runtime/lazy-module.ts'
import { openFile } from './migrations.ts'
import type { SqliteStores, SqliteStoresOptions } from './store-types.ts'

export type { SqlitePort, SqliteStores } from './store-types.ts'

const loadStores = lazyModule(() => import('./file-stores.ts'))

/** @throws as `SqlEngine.open` does. */
export async function openSqliteStores(options: SqliteStoresOptions): Promise<SqliteStores> {
  const file = await openFile(options.runtime, options.path, {
    hasExternalCheckpoints: options.checkpoints === 'external',
    // The thread takes longer to start than the stores to compile.
    whileOpening: () => void loadStores().catch(() => {}), // the call below reports the failure
  })
  try {
    const { createFileStores } = await loadStores()
    return await createFileStores(file, options)
  } catch (error) {
    await file.close()
    throw error
  }
}
