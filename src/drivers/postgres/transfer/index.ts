/**
 * The collections of a Postgres database, for `holdfast move`.
 */
import type { Collections } from '../../../core/ports/transfer/transfer.ts'
import type { PostgresTransferContext } from './context.ts'
import { postgresJobCollection } from './jobs.ts'
import { postgresLogTransfer } from './logs.ts'
import { postgresQueueTransfer } from './queues.ts'

export function postgresCollections(context: PostgresTransferContext): Collections {
  return {
    jobs: postgresJobCollection(context),
    queues: postgresQueueTransfer(context),
    logs: postgresLogTransfer(context),
  }
}
