/**
 * The context that the MySQL and MariaDB collections of `holdfast move` share.
 */
import type { DatabaseStore } from '../../../core/ports/database-store.ts'
import type { Runtime } from '../../../core/runtime/runtime.ts'
import type { MysqlConnection } from '../client.ts'

export interface MysqlTransferContext {
  /** Creates no tables by itself. A statement may take two minutes. */
  readonly connection: MysqlConnection
  /** The same pool, for `hasTable` and sessions. */
  readonly database: DatabaseStore
  readonly runtime: Runtime
  readonly namespace: string
}
