/**
 * The polls and heartbeats of a store's idle queue consumers. Those of one event loop tick share their statements.
 */

import { createBatcher } from '../../../core/primitives/calls/batcher.ts'
import type { Runtime } from '../../../core/runtime/runtime.ts'
import type { MysqlConnection } from '../client.ts'
import {
  emptyConsumersStatement,
  idleHeartbeatStatement,
  padIds,
  queuePoll,
  rowsPerStatement,
} from './statements.ts'

export interface IdleConsumers {
  /** Whether an exchange on this queue would find something to do. */
  poll(queueId: number): Promise<boolean>
  /** @returns `false` if the consumer needs an exchange instead: its row is gone or locked, or has messages. */
  heartbeat(consumer: string): Promise<boolean>
}

export function createIdleConsumers(connection: MysqlConnection, runtime: Runtime): IdleConsumers {
  return {
    poll: async (queueId) => (await connection.poll(queuePoll, queueId))[0] === '1',
    heartbeat: createBatcher<string, boolean>({
      defer: runtime.timers.defer,
      inFlightMax: Number.POSITIVE_INFINITY,
      sizeMax: rowsPerStatement,
      async send(consumers) {
        const { query } = connection.urgent
        const rows = await query<{ id: string }>(emptyConsumersStatement, padIds(consumers))
        const empty = rows.map(({ id }) => id)
        if (empty.length > 0) await query(idleHeartbeatStatement, padIds(empty))
        return consumers.map((consumer) => empty.includes(consumer))
      },
    }),
  }
}
