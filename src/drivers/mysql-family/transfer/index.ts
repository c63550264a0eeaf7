/**
 * The collections of a MariaDB or MySQL database, for `holdfast move`.
 */
import type { Collections } from '../../../ports/transfer/transfer.ts'
import type { MariadbTransferContext } from './context.ts'
import { mariadbJobCollection } from './jobs.ts'
import { mariadbLogTransfer } from './logs.ts'
import { mariadbQueueTransfer } from './queues.ts'

export function mariadbCollections(context: MariadbTransferContext): Collections {
  return {
    jobs: mariadbJobCollection(context),
    queues: mariadbQueueTransfer(context),
    logs: mariadbLogTransfer(context),
  }
}
