/**
 * The statements of one queue consumer in Postgres. While idle, it waits for a notification.
 */

import { notifier } from '../../../runtime/notifier.ts'
import type { Runtime } from '../../../runtime/runtime.ts'
import type { SqlConsumerEngine, TakenRow } from '../../shared/sql-queue/engine.ts'
import type { PostgresConnection } from '../client.ts'
import { withLockTimeout } from '../connection/local-settings.ts'
import { checkingId } from '../server/row-ids.ts'
import { isPausedSql } from './admin-statements.ts'
import { beginStatement } from './statements.ts'
import type { WakeUps } from './wake-ups.ts'

export interface PostgresConsumerOptions {
  readonly connection: PostgresConnection
  readonly runtime: Runtime
  readonly ttlMs: number
  readonly sleepers: WakeUps
}

/** Returned with the messages, unless the consumer has expired. */
interface StateRow {
  readonly row_id: null
  readonly look_in_ms: number | null
  readonly has_more: boolean | null
}

const checkedBegin = checkingId('holdfast_queue', beginStatement)
// After the tables were emptied or restored, the id of this consumer may be that of another. Hence the conditions.
const leaveStatement = `select holdfast_queue_leave(c.id)::text from holdfast_queue_consumer c
  where c.id = $1::bigint and c.channel = $2::text`
const exchangeStatement = `select * from holdfast_queue_exchange($1::int, $2::bigint, ${withLockTimeout('$3::int', '$11')},
  case when ${isPausedSql('$1::int')} then 0 else $4::int end, $5::int, $6::bigint[], $7::text::json, $8::bigint[])
  where exists (select from holdfast_queue_consumer c join holdfast_queue q on q.id = c.queue
    where c.id = $2::bigint and c.channel = $9::text and q.id = $1::int and q.name = $10::text)`

export function postgresConsumer(options: PostgresConsumerOptions): SqlConsumerEngine {
  const { connection, runtime, ttlMs, sleepers } = options
  const woken = notifier(runtime.timers)
  let channel = ''
  return {
    async begin({ id, name }) {
      channel = await sleepers.listen('', () => {})
      const [row] = await connection.query<{ id: string }>(checkedBegin, [id, channel, ttlMs, name])
      const consumer = row?.id ?? ''
      await sleepers.listen(consumer, () => woken.notify())
      return consumer
    },
    async exchange({ id, name }, { consumer, take, left, done, others, known, lockTimeoutMs }) {
      const values = [
        id,
        consumer,
        ttlMs,
        take,
        left,
        done,
        others,
        known,
        channel,
        name,
        lockTimeoutMs,
      ]
      // A consumer that holds nothing has no heartbeat to lose.
      const isUrgent = left > 0 || done.length > 0 || others !== null
      const rows = await (isUrgent ? connection.urgent : connection).query<TakenRow | StateRow>(
        exchangeStatement,
        values,
      )
      const state = rows.find((row) => row.row_id === null)
      if (state === undefined) return undefined
      return {
        rows: rows.filter((row) => row.row_id !== null),
        // Capacity that stays unused although there is more: the queue is paused.
        hasMore: state.has_more === true && (take === 0 || rows.length > 1),
        lookInMs: state.look_in_ms ?? undefined,
      }
    },
    rest: (timeoutMs, signal) => woken.wait({ timeoutMs, signal, background: true }),
    leave: (consumer) => connection.urgent.query(leaveStatement, [consumer, channel]),
    forget: sleepers.forget,
  }
}
