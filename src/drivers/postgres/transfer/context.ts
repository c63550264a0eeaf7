/**
 * The context that the Postgres collections of `holdfast move` share.
 */
import type { DatabaseStore } from '../../../core/ports/database-store.ts'
import type { Runtime } from '../../../core/runtime/runtime.ts'
import type { PostgresConnection } from '../client.ts'

export interface PostgresTransferContext {
  /** Adds the schema to the names of tables. A statement may take two minutes. */
  readonly connection: PostgresConnection
  /** The same connection, for `hasTable`. */
  readonly database: DatabaseStore
  readonly runtime: Runtime
  readonly namespace: string
}
