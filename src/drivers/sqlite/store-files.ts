/**
 * The file behind a record or queue store. The API of 0.1 reads from it what the ports no longer show.
 */

import type { DriverContext, DriverStores } from '../../ports/driver.ts'
import { processWide } from '../../runtime/modules/process-wide.ts'
import type { SqlFile } from '../../runtime/sql.ts'
import type { Outages } from '../shared/connection/outages.ts'

export type SqlitePort =
  | 'leases'
  | 'registry'
  | 'records'
  | 'queues'
  | 'logs'
  | 'cache'
  | 'rates'
  | 'database'
  | 'search'
  | 'jobs'
export type SqliteStores = DriverStores<SqlitePort>

export interface SqliteStoresOptions
  extends Pick<DriverContext, 'runtime' | 'namespace' | 'ports'> {
  readonly path: string
  readonly outages?: Outages
  readonly durability: 'full' | 'relaxed'
  readonly checkpoints?: 'own' | 'external'
}

export const storeFiles: WeakMap<object, SqliteStoresOptions & { readonly file: SqlFile }> =
  processWide('sqlite-store-files', () => new WeakMap())
