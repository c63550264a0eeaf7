/**
 * The collections of a MariaDB or MySQL database, for `holdfast move`.
 */
import type { Collections } from '../../../core/ports/transfer/transfer.ts'
import type { MysqlTransferContext } from './context.ts'
import { mysqlJobCollection } from './jobs.ts'
import { mysqlLogTransfer } from './logs.ts'
import { mysqlQueueTransfer } from './queues.ts'

export function mysqlCollections(context: MysqlTransferContext): Collections {
  return {
    jobs: mysqlJobCollection(context),
    queues: mysqlQueueTransfer(context),
    logs: mysqlLogTransfer(context),
  }
}
