/**
 * The stores of one SQLite file, and what they are opened with.
 */

import type { DriverContext, DriverStores } from '../../core/ports/driver.ts'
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
