/**
 * The collections of a SQLite file, for `holdfast move`.
 */
import type { Collections } from '../../../ports/transfer/transfer.ts'
import type { SqliteTransferContext } from './context.ts'
import { sqliteJobCollection } from './jobs.ts'

export function sqliteCollections(context: SqliteTransferContext): Collections {
  return {
    jobs: sqliteJobCollection(context),
    // queues and logs
    // records
  }
}
