/**
 * The statements that settle a consumer's in-flight messages. A settlement has no effect if the consumer no longer owns the
 * message. A repeated one has none either, because message numbers are never reused.
 */
import type { SqlStatement } from '../../../core/runtime/sql.ts'
import type { SettledDelivery } from '../../shared/pull-consumer/pull-consumer.ts'
import { now } from '../due-clock.ts'

/** Joins the rows `[number, …]` of the list ?2 with their in-flight messages. ?1 is the consumer. */
const held = `
  json_each(?2) e CROSS JOIN holdfast_queue_in_flight f ON f.number = e.value ->> 0
  CROSS JOIN holdfast_queue_message m ON m.number = f.number`
const isOwner = 'f.consumer = ?1'

const CLEAR_IN_FLIGHT = `
  DELETE FROM holdfast_queue_in_flight
  WHERE consumer = ?1 AND number IN (SELECT e.value ->> 0 FROM json_each(?2) e)`

const DELETE_MESSAGES = `
  DELETE FROM holdfast_queue_message WHERE number IN (
    SELECT f.number FROM json_each(?2) e CROSS JOIN holdfast_queue_in_flight f
    ON f.number = e.value ->> 0 WHERE ${isOwner})`

/** Removes each settled message from its key's lane, and makes the next one ready. */
const UNBLOCK_NEXT: readonly string[] = [
  `INSERT INTO holdfast_queue_ready (queue, class, number, since_ms)
   SELECT queue, 1, next, ${now} FROM (
     SELECT m.queue, (SELECT min(l.number) FROM holdfast_queue_lane l
       WHERE l.queue = m.queue AND l.key = m.key AND l.number <> m.number) AS next
     FROM ${held} WHERE ${isOwner} AND m.key IS NOT NULL)
   WHERE next IS NOT NULL`,
  `DELETE FROM holdfast_queue_lane WHERE (queue, key, number) IN (
     SELECT m.queue, m.key, m.number FROM ${held} WHERE ${isOwner} AND m.key IS NOT NULL)`,
]

/** `[number, delayMs, counts]` */
const RETRY: readonly string[] = [
  `UPDATE holdfast_queue_message AS one SET attempts = one.attempts + s.counts,
     due_ms = CASE WHEN s.delay_ms > 0 THEN ${now} + s.delay_ms ELSE 0 END
   FROM (SELECT f.number, e.value ->> 1 AS delay_ms, e.value ->> 2 AS counts
     FROM ${held} WHERE ${isOwner}) s
   WHERE one.number = s.number`,
  `INSERT INTO holdfast_queue_ready (queue, class, number, since_ms)
   SELECT m.queue, m.class, m.number, ${now} FROM ${held} WHERE ${isOwner} AND m.due_ms = 0`,
  `INSERT INTO holdfast_queue_delayed (queue, due_ms, number, class)
   SELECT m.queue, m.due_ms, m.number, m.class FROM ${held} WHERE ${isOwner} AND m.due_ms > 0`,
  CLEAR_IN_FLIGHT,
]

const COUNT_ATTEMPT = `
  UPDATE holdfast_queue_message SET attempts = attempts + 1
  WHERE number IN (SELECT f.number FROM ${held} WHERE ${isOwner})`

/** `[number, reason]` */
const DEAD_LETTER: readonly string[] = [
  COUNT_ATTEMPT,
  ...UNBLOCK_NEXT,
  `INSERT INTO holdfast_queue_dead (queue, number, died_ms, reason)
   SELECT m.queue, m.number, ${now}, e.value ->> 1 FROM ${held} WHERE ${isOwner} ORDER BY e.key`,
  CLEAR_IN_FLIGHT,
]

/** `[number, reason]` of messages with a key. All messages in the key's lane are dead-lettered. */
const PARK: readonly string[] = [
  COUNT_ATTEMPT,
  `INSERT OR REPLACE INTO holdfast_queue_parked (queue, key, reason)
   SELECT m.queue, m.key, e.value ->> 1 FROM ${held} WHERE ${isOwner}`,
  `INSERT INTO holdfast_queue_dead (queue, number, died_ms, reason)
   SELECT l.queue, l.number, ${now}, e.value ->> 1
   FROM ${held} CROSS JOIN holdfast_queue_lane l ON l.queue = m.queue AND l.key = m.key
   WHERE ${isOwner} ORDER BY e.key, l.number`,
  `DELETE FROM holdfast_queue_lane WHERE (queue, key) IN (
     SELECT m.queue, m.key FROM ${held} WHERE ${isOwner})`,
  CLEAR_IN_FLIGHT,
]

export interface SettleBatch {
  readonly statements: readonly SqlStatement[]
  /** Whether the batch may make messages ready. */
  readonly wakes: boolean
}

export function buildSettleBatch(
  consumer: number,
  settlements: readonly SettledDelivery[],
  parseReceipt: (receipt: string) => number,
): SettleBatch {
  const done: unknown[] = []
  const keyed: unknown[] = []
  const retried: unknown[] = []
  const dead: unknown[] = []
  const parking: unknown[] = []
  for (const { delivery, settlement } of settlements) {
    const number = parseReceipt(delivery.receipt)
    const hasKey = delivery.message.key !== undefined
    if (settlement.outcome === 'done') (hasKey ? keyed : done).push([number])
    else if (settlement.outcome === 'retry') {
      retried.push([number, settlement.delayMs, settlement.counts === false ? 0 : 1])
    } else (hasKey && settlement.parksKey ? parking : dead).push([number, settlement.reason])
  }
  const forRows = (
    rows: readonly unknown[],
    queries: readonly string[],
  ): readonly SqlStatement[] => {
    if (rows.length === 0) return []
    const parameters = [consumer, JSON.stringify(rows)]
    return queries.map((sql) => ({ sql, parameters }))
  }
  return {
    statements: [
      ...forRows(done, [DELETE_MESSAGES, CLEAR_IN_FLIGHT]),
      ...forRows(keyed, [...UNBLOCK_NEXT, DELETE_MESSAGES, CLEAR_IN_FLIGHT]),
      ...forRows(retried, RETRY),
      ...forRows(dead, DEAD_LETTER),
      ...forRows(parking, PARK),
    ],
    wakes: keyed.length + retried.length + dead.length > 0,
  }
}

/** The messages of consumer ?1 that are not in the list ?2. No handler has started on them. */
const unreceived = `
  FROM holdfast_queue_in_flight f CROSS JOIN holdfast_queue_message m ON m.number = f.number
  WHERE f.consumer = ?1 AND f.number NOT IN (SELECT value FROM json_each(?2))`

const REQUEUE: readonly string[] = [
  `INSERT INTO holdfast_queue_ready (queue, class, number, since_ms)
   SELECT m.queue, m.class, m.number, ${now} ${unreceived}`,
  `DELETE FROM holdfast_queue_in_flight WHERE number IN (SELECT f.number ${unreceived})`,
]

export function requeueStatements(
  consumer: number,
  received: Iterable<number>,
): readonly SqlStatement[] {
  const parameters = [consumer, JSON.stringify([...received])]
  return REQUEUE.map((sql) => ({ sql, parameters }))
}
