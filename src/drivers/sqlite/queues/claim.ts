/**
 * The statements that claim ready messages for a consumer, and those that make messages ready when their delay has passed or
 * their consumer has expired.
 */

import type { Delivery } from '../../../core/ports/queue-store.ts'
import type { SqlResult, SqlRow, SqlStatement } from '../../../core/runtime/sql.ts'
import { largeMessages } from '../../shared/pull-consumer/large-messages.ts'
import { type ClockReading, now } from '../due-clock.ts'

/**
 * The first `count` ready messages of queue ?1, if consumer ?3 is alive. Three statements of one transaction select the same rows.
 *
 * The limit is 0 while the queue is paused. It must not be a bare parameter, because SQLite 3.47 and later plans by its value,
 * and would prepare the statement again each time.
 */
const firstReady = (count: string): string => `
  WHERE r.queue = ?1 AND EXISTS (SELECT 1 FROM holdfast_queue_consumer WHERE id = ?3)
  ORDER BY r.class, r.number
  LIMIT ${count} * (NOT EXISTS (SELECT 1 FROM holdfast_queue_parked WHERE queue = ?1 AND key = ''))`

/** A limit for these rows, which have a `number`: `count`, or fewer if one of their messages is large. */
export const limitBySize = (rows: string, count: string): string => `iif(EXISTS (
  SELECT 1 FROM (${rows}) one CROSS JOIN holdfast_queue_message sized ON sized.number = one.number
  WHERE length(CAST(sized.body AS BLOB)) >= ${largeMessages.bytesMin}), ${largeMessages.countMax}, ${count})`

const claimSql = (count: string): readonly string[] => [
  `SELECT m.number, m.id, m.key, m.headers, m.body, m.attempts, m.published_ms
   FROM holdfast_queue_ready r CROSS JOIN holdfast_queue_message m ON m.number = r.number ${firstReady(count)}`,
  `INSERT INTO holdfast_queue_in_flight (number, consumer)
   SELECT r.number, ?3 FROM holdfast_queue_ready r ${firstReady(count)}`,
  `DELETE FROM holdfast_queue_ready WHERE (queue, class, number) IN (
     SELECT r.queue, r.class, r.number FROM holdfast_queue_ready r ${firstReady('min(?2, changes())')})`,
]
const CLAIM_FEW = claimSql('?2')
const CLAIM_MANY = claimSql(
  limitBySize(`SELECT r.number FROM holdfast_queue_ready r ${firstReady('?2')}`, '?2'),
)

/** The first statement returns the claimed messages. */
export function claimStatements(
  queue: number,
  take: number,
  consumer: number,
): readonly SqlStatement[] {
  const parameters = [queue, take, consumer]
  return (take > largeMessages.countMax ? CLAIM_MANY : CLAIM_FEW).map((sql) => ({
    sql,
    parameters,
  }))
}

export interface ClaimedMessage {
  readonly number: number
  readonly delivery: Omit<Delivery, 'receipt'>
}

export function parseClaimed(result: SqlResult | undefined): readonly ClaimedMessage[] {
  return (result?.rows ?? []).map((row) => ({
    number: Number(row.number),
    delivery: {
      message: parseMessage(row),
      attempt: Number(row.attempts) + 1,
      publishedAtMs: Number(row.published_ms),
    },
  }))
}

export function parseMessage({ id, body, headers, key }: SqlRow): Delivery['message'] {
  return {
    id: String(id),
    body: String(body),
    ...(headers == null ? {} : { headers: JSON.parse(String(headers)) as Record<string, string> }),
    ...(key == null ? {} : { key: String(key) }),
  }
}

/** The most due messages that one sweep promotes. */
const dueMax = 1_000

const due = `
  FROM holdfast_queue_delayed WHERE queue = ?1 AND due_ms <= ${now}
  ORDER BY due_ms, number LIMIT ${dueMax}`

/** ?2 is the boot id, ?3 the monotonic time, and ?4 the calling consumer, which is known to be alive. */
const isExpired = `
  c.queue = ?1 AND c.id <> ?4 AND (c.boot <> ?2 OR c.alive_until_ms < ?3)`

const inFlightRows = `
  FROM holdfast_queue_consumer c CROSS JOIN holdfast_queue_in_flight f ON f.consumer = c.id`

const RECLAIM_EXPIRED: readonly string[] = [
  `UPDATE holdfast_queue_message SET attempts = attempts + 1
   WHERE number IN (SELECT f.number ${inFlightRows} WHERE ${isExpired})`,
  `INSERT INTO holdfast_queue_ready (queue, class, number, since_ms)
   SELECT m.queue, m.class, m.number, ${now} ${inFlightRows}
     CROSS JOIN holdfast_queue_message m ON m.number = f.number WHERE ${isExpired}`,
  `DELETE FROM holdfast_queue_in_flight
   WHERE number IN (SELECT f.number ${inFlightRows} WHERE ${isExpired})`,
  `DELETE FROM holdfast_queue_consumer
   WHERE id IN (SELECT c.id FROM holdfast_queue_consumer c WHERE ${isExpired})`,
]

const PROMOTE_DUE: readonly string[] = [
  `INSERT INTO holdfast_queue_ready (queue, class, number, since_ms)
   SELECT queue, class, number, due_ms ${due}`,
  `DELETE FROM holdfast_queue_delayed WHERE (queue, due_ms, number) IN (
     SELECT queue, due_ms, number ${due})`,
]

export function sweepStatements(
  queue: number,
  { bootId, monotonicMs }: ClockReading,
  consumer: number,
): readonly SqlStatement[] {
  return [
    ...PROMOTE_DUE.map((sql) => ({ sql, parameters: [queue] })),
    ...RECLAIM_EXPIRED.map((sql) => ({ sql, parameters: [queue, bootId, monotonicMs, consumer] })),
  ]
}

const NEXT_SWEEP = `
  SELECT
    (SELECT min(due_ms) FROM holdfast_queue_delayed WHERE queue = ?1) - ${now} AS due_in,
    (SELECT min(alive_until_ms) FROM holdfast_queue_consumer
      WHERE queue = ?1 AND boot = ?2 AND id <> ?4) + 1 - ?3 AS silent_in`

/** Selects the time until the next message is due, and until the next consumer expires. */
export function nextSweepStatement(
  queue: number,
  { bootId, monotonicMs }: ClockReading,
  consumer: number,
): SqlStatement {
  return { sql: NEXT_SWEEP, parameters: [queue, bootId, monotonicMs, consumer] }
}

export function parseNextSweepMs(result: SqlResult | undefined): number {
  const { due_in, silent_in } = result?.rows[0] ?? {}
  const delaysMs = [due_in, silent_in].filter((inMs) => typeof inMs === 'number')
  return Math.max(0, Math.min(Number.POSITIVE_INFINITY, ...delaysMs))
}
