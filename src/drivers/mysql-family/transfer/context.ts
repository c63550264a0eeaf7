/**
 * The context that the MySQL and MariaDB collections of `holdfast move` share.
 */
import type { DatabaseStore } from '../../../ports/database-store.ts'
import type { Runtime } from '../../../runtime/runtime.ts'
import type { MariadbConnection } from '../client.ts'

export interface MariadbTransferContext {
  /** Creates no tables by itself. A statement may take two minutes. */
  readonly connection: MariadbConnection
  /** The same pool, for `hasTable` and sessions. */
  readonly database: DatabaseStore
  readonly runtime: Runtime
  readonly namespace: string
}
