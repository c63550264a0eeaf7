/**
 * The collections of a SQLite file, for `holdfast move`.
 */
import type { DatabaseStore } from '../../../ports/database-store.ts'
import type { Collections } from '../../../ports/transfer/transfer.ts'
import type { Runtime } from '../../../runtime/runtime.ts'
import type { SqlFile } from '../../../runtime/sql.ts'

export interface SqliteTransferContext {
  readonly file: SqlFile
  /** The same file, for `hasTable`. */
  readonly database: DatabaseStore
  readonly runtime: Runtime
  readonly namespace: string
}

export function sqliteCollections(context: SqliteTransferContext): Collections {
  void context
  return {
    // jobs
    // queues and logs
    // records
  }
}
