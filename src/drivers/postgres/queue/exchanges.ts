/**
 * Sends the exchanges of all queue consumers of a store. Those of one event loop tick share a statement.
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

/** A consumer that holds nothing has no heartbeat to lose. */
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
    // A queue's keys are locked in order, and before its row. So only its first exchange in a statement may settle keys.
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
