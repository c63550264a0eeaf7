/**
 * The context that the SQLite collections of `holdfast move` share.
 */
import type { DatabaseStore } from '../../../core/ports/database-store.ts'
import type { Runtime } from '../../../core/runtime/runtime.ts'
import type { SqlFile } from '../../../core/runtime/sql.ts'

export interface SqliteTransferContext {
  readonly file: SqlFile
  /** The same file, for `hasTable`. */
  readonly database: DatabaseStore
  readonly runtime: Runtime
  readonly namespace: string
}
