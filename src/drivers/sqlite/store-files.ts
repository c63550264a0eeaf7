/**
 * The file behind a record or queue store. The API of 0.1 reads from it what the ports no longer show.
 */
import { processWide } from '../../runtime/modules/process-wide.ts'
import type { SqlFile } from '../../runtime/sql.ts'
import type { SqliteStoresOptions } from './stores.ts'

export const storeFiles: WeakMap<object, SqliteStoresOptions & { readonly file: SqlFile }> =
  processWide('sqlite-store-files', () => new WeakMap())
