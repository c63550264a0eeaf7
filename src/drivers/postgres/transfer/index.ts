/**
 * The collections of a Postgres database, for `holdfast move`.
 */
import type { DatabaseStore } from '../../../ports/database-store.ts'
import type { Collections } from '../../../ports/transfer/transfer.ts'
import type { Runtime } from '../../../runtime/runtime.ts'
import type { PostgresConnection } from '../client.ts'

export interface PostgresTransferContext {
  /** Adds the schema to the names of tables. A statement may take two minutes. */
  readonly connection: PostgresConnection
  /** The same connection, for `hasTable`. */
  readonly database: DatabaseStore
  readonly runtime: Runtime
  readonly namespace: string
}

export function postgresCollections(context: PostgresTransferContext): Collections {
  void context
  return {
    // jobs
    // queues and logs
    // records
  }
}
