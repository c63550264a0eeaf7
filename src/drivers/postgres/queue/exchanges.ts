/**
 * Sends the exchanges of all queue consumers of a store. Those of one event loop tick share a statement.
 *
 * An exchange is one call of `holdfast_queue_exchange` (in `../routines/queues.sql`), which settles messages, renews the
 * consumer's lease, and takes up to `take` new messages. `done` lists the finished messages without an ordering key, `others`
 * is the JSON of all other settlements, and `left` counts the messages that the consumer still holds afterwards.
 *
 * `createSharedStatement` decides between the two forms. `alone` passes one exchange as parameters. `shared` passes several as
 * a JSON array, calls the function for each in that order, and labels each row of the result with the index `n` of its
 * exchange. In both, a paused queue takes 0 messages, but still settles and renews.
 */
import type { Timers } from '../../../core/runtime/clock.ts'
import type { SqlExchange, SqlQueue, TakenRow } from '../../shared/sql-queue/engine.ts'
import type { PostgresConnection } from '../client.ts'
import { withLockTimeout } from '../connection/local-settings.ts'
import type { BeginScan, Scan } from '../positions/scan-positions.ts'
import { isPausedSql } from './admin-statements.ts'
import { createSharedStatement } from './shared-statement.ts'

export interface Exchange extends SqlExchange {
  readonly queue: SqlQueue
  readonly channel: string
  readonly ttlMs: number
}

/** Returned with the messages, unless the consumer has expired. */
interface StateRow {
  readonly row_id: null
  readonly look_in_ms: number | null
  readonly has_more: boolean | null
  readonly located?: string | null
}

type ExchangeRow = TakenRow | StateRow
export type SendExchange = (exchange: Exchange) => Promise<readonly ExchangeRow[]>

const singleArguments = `$1::int, $2::bigint, ${withLockTimeout('$3::int', '$11')},
  case when ${isPausedSql('$1::int')} then 0 else $4::int end, $5::int, $6::bigint[], $7::text::json, $8::bigint[]`
const sharedRows = `json_to_recordset(${withLockTimeout('$1::text::json', '$2')})
  as a (n int, queue int, name text, consumer bigint, channel text, ttl int, take int, held int,
    done bigint[], others text, known bigint[], scan jsonb)`
const sharedArguments = `a.ttl, case when ${isPausedSql('a.queue')} then 0 else a.take end, a.held, a.done, a.others::json, a.known`

const statements = {
  alone: `select * from holdfast_queue_exchange(${singleArguments}, $9::text, $10::text, $12::text::jsonb)`,
  shared: `select a.n, e.* from ${sharedRows},
  lateral holdfast_queue_exchange(a.queue, a.consumer, ${sharedArguments}, a.channel, a.name, a.scan) e`,
}

/**
 * The consumer holds no messages and settles none. If its heartbeat is late, no message is redelivered, so its exchange does
 * not need the `urgent` connection.
 */
const isIdle = ({ left, done, others }: Exchange): boolean =>
  left === 0 && done.length === 0 && others === null

/** The weight is in messages. An idle consumer's poll usually finds none, and 100 characters of settlements count as one. */
const weight = {
  of: (exchange: Exchange): number =>
    isIdle(exchange)
      ? 1
      : exchange.take + exchange.done.length + (exchange.others?.length ?? 0) / 100,
  max: 2_000,
}

/** A scan position lets the next exchange skip dead row versions at the front of the index (see `scan-positions.ts`). */
function rememberPosition(
  scan: Scan | undefined,
  { queue }: Exchange,
  rows: readonly ExchangeRow[],
): void {
  const located = scan && rows.findLast((row) => row.row_id === null)?.located
  scan?.remember(String(queue.id), JSON.parse(located ?? 'null'))
}

export function createExchangeSender(
  connection: PostgresConnection,
  timers: Timers,
  countConsumers: () => number,
  beginScan: BeginScan,
): SendExchange {
  return createSharedStatement<Exchange, readonly ExchangeRow[]>({
    timers,
    weight,
    sharesWithinQueue: (exchange) => isIdle(exchange) && countConsumers() > 1,
    // To avoid deadlocks, a transaction locks the ordering keys of a queue in a fixed order, and before the queue's own row. A
    // second exchange of that queue which settles keys would break this order. So a statement has at most one exchange with
    // `others` for each queue (`keyOf`), and runs it before the rest of that queue (`rankOf`).
    keyOf: ({ queue, consumer, others }) => (others === null ? consumer : `queue ${queue.id}`),
    rankOf: ({ others }) => (others === null ? 1 : 0),
    async sendAlone(exchange) {
      const { queue, consumer, ttlMs, take, left, done, others, known, channel } = exchange
      const scan = beginScan()
      const position = scan ? JSON.stringify(scan.argumentFor(String(queue.id))) : null
      const target = isIdle(exchange) ? connection : connection.urgent
      const rows = await target.query<ExchangeRow>(statements.alone, [
        queue.id,
        consumer,
        ttlMs,
        take,
        left,
        done,
        others,
        known,
        channel,
        queue.name,
        exchange.lockTimeoutMs,
        position,
      ])
      rememberPosition(scan, exchange, rows)
      return rows
    },
    async sendShared(batch, lockTimeoutMs) {
      const scan = beginScan()
      const requestRows = batch.map(
        ({ queue, consumer, channel, ttlMs, take, left, done, others, known }, n) => ({
          n,
          queue: queue.id,
          name: queue.name,
          consumer,
          channel,
          ttl: ttlMs,
          take,
          held: left,
          done,
          others,
          known,
          scan: scan?.argumentFor(String(queue.id)),
        }),
      )
      const rows = await (batch.every(isIdle) ? connection : connection.urgent).query<
        ExchangeRow & { readonly n: number }
      >(statements.shared, [JSON.stringify(requestRows), lockTimeoutMs])
      const responses = batch.map((): ExchangeRow[] => [])
      for (const row of rows) responses[row.n]?.push(row)
      for (const [n, exchange] of batch.entries())
        rememberPosition(scan, exchange, responses[n] ?? [])
      return responses
    },
  })
}
