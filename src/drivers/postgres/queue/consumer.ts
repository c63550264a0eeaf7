/**
 * The statements of one queue consumer in Postgres. While idle, it waits for a notification.
 */

import { notifier } from '../../../core/runtime/notifier.ts'
import type { Runtime } from '../../../core/runtime/runtime.ts'
import type { AlignedWait } from '../../shared/sql-queue/aligned-waits.ts'
import type { SqlConsumerEngine } from '../../shared/sql-queue/engine.ts'
import type { PostgresConnection } from '../client.ts'
import { withIdCheck } from '../server/row-ids.ts'
import type { SendExchange } from './exchanges.ts'
import { addConsumerStatement } from './statements.ts'
import type { WakeUps } from './wake-ups.ts'

export interface PostgresConsumerOptions {
  readonly connection: PostgresConnection
  readonly runtime: Runtime
  readonly ttlMs: number
  readonly wakeUps: WakeUps
  readonly send: SendExchange
  readonly wait: AlignedWait
}

const checkedBegin = withIdCheck('holdfast_queue', addConsumerStatement)
// The channel is compared too, because after the tables were emptied or restored, this id may belong to another consumer.
const leaveStatement = `select holdfast_queue_leave(c.id)::text from holdfast_queue_consumer c
  where c.id = $1::bigint and c.channel = $2::text`

export function postgresConsumer(options: PostgresConsumerOptions): SqlConsumerEngine {
  const { connection, runtime, ttlMs, wakeUps, send, wait } = options
  const woken = notifier(runtime.timers)
  let channel = ''
  return {
    async begin({ id, name }) {
      channel = await wakeUps.listen('', () => {})
      const [row] = await connection.query<{ id: string }>(checkedBegin, [id, channel, ttlMs, name])
      const consumer = row?.id ?? ''
      await wakeUps.listen(consumer, () => woken.notify())
      return consumer
    },
    async exchange(queue, request) {
      const rows = await send({ queue, channel, ttlMs, ...request })
      const state = rows.find((row) => row.row_id === null)
      if (state === undefined) return undefined
      return {
        rows: rows.filter((row) => row.row_id !== null),
        // If more messages are ready but none was returned, the queue is paused.
        hasMore: state.has_more === true && (request.take === 0 || rows.length > 1),
        pollInMs: state.look_in_ms ?? undefined,
      }
    },
    waitForWork: (maxMs, signal) => wait(woken, maxMs, signal),
    leave: (consumer) => connection.urgent.query(leaveStatement, [consumer, channel]),
    forget: wakeUps.forget,
  }
}
