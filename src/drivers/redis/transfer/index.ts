/**
 * The collections of a Redis server or a Redis Cluster, for `holdfast move`.
 */
import type { Collections } from '../../../core/ports/transfer/transfer.ts'
import type { RedisTransferContext } from './context.ts'
import { redisJobCollection } from './jobs.ts'
import { redisLogTransfer } from './logs.ts'
import { redisQueueTransfer } from './queues.ts'

export function redisCollections(context: RedisTransferContext): Collections {
  return {
    jobs: redisJobCollection(context.connection, context.namespace),
    queues: redisQueueTransfer(context),
    logs: redisLogTransfer(context),
  }
}
