/**
 * The polls and heartbeats of a store's idle queue consumers. Those of one event loop tick share their statements.
 */

import { createBatcher } from '../../../core/primitives/calls/batcher.ts'
import type { Runtime } from '../../../core/runtime/runtime.ts'
import { type AlignedWait, alignedWaits } from '../../shared/sql-queue/aligned-waits.ts'
import type { MysqlConnection } from '../client.ts'
import {
  emptyConsumersStatement,
  idleHeartbeatStatement,
  padIds,
  pollStatement,
  rowsPerStatement,
  sharedPollStatement,
} from './statements.ts'

export interface IdleConsumers {
  readonly wait: AlignedWait
  /** Whether an exchange on this queue would find something to do. */
  poll(queueId: number): Promise<boolean>
  /** @returns `false` if the consumer needs an exchange instead: its row is gone or locked, or has messages. */
  heartbeat(consumer: string): Promise<boolean>
}

export function createIdleConsumers(connection: MysqlConnection, runtime: Runtime): IdleConsumers {
  const batching = { defer: runtime.timers.defer, inFlightMax: Number.POSITIVE_INFINITY }
  return {
    wait: alignedWaits(runtime),
    poll: createBatcher<number, boolean>({
      ...batching,
      sizeMax: 1_000,
      async send(queueIds) {
        const distinct = [...new Set(queueIds)]
        if (distinct.length === 1) {
          const values = Array<number>(4).fill(distinct[0] as number)
          const [row] = await connection.query<{ found: number }>(pollStatement, values)
          return queueIds.map(() => Number(row?.found) === 1)
        }
        const rows = await connection.query<{ id: number }>(sharedPollStatement, [`[${distinct}]`])
        const withWork = new Set(rows.map(({ id }) => Number(id)))
        return queueIds.map((id) => withWork.has(id))
      },
    }),
    heartbeat: createBatcher<string, boolean>({
      ...batching,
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
