/**
 * The collections of a SQLite file, for `holdfast move`.
 */
import type { Collections } from '../../../core/ports/transfer/transfer.ts'
import type { SqliteTransferContext } from './context.ts'
import { sqliteJobCollection } from './jobs.ts'
import { sqliteLogTransfer } from './logs.ts'
import { sqliteQueueTransfer } from './queues.ts'

export function sqliteCollections(context: SqliteTransferContext): Collections {
  return {
    jobs: sqliteJobCollection(context),
    queues: sqliteQueueTransfer(context),
    logs: sqliteLogTransfer(context),
  }
}
