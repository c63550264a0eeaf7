/**
 * The statements that cancel a waiting message: the oldest with its id that is neither in flight nor dead.
 */
import type { SqlStatement } from '../../../core/runtime/sql.ts'
import { now } from '../due-clock.ts'

/** Every statement finds the same message, because its row is deleted last. */
const target = `(
  SELECT w.* FROM holdfast_queue_message w WHERE w.queue = ?1 AND w.id = ?2
    AND NOT EXISTS (SELECT 1 FROM holdfast_queue_in_flight f WHERE f.number = w.number)
    AND NOT EXISTS (SELECT 1 FROM holdfast_queue_dead d WHERE d.number = w.number)
  ORDER BY w.number LIMIT 1)`

/** If the message was the first of its key, the next one becomes ready. */
const UNBLOCK_NEXT = `
  INSERT INTO holdfast_queue_ready (queue, class, number, since_ms)
  SELECT queue, 1, next, ${now} FROM (
    SELECT m.queue, (SELECT min(l.number) FROM holdfast_queue_lane l
      WHERE l.queue = m.queue AND l.key = m.key AND l.number <> m.number) AS next
    FROM ${target} m WHERE m.key IS NOT NULL AND (
      EXISTS (SELECT 1 FROM holdfast_queue_ready r
        WHERE r.queue = m.queue AND r.class = m.class AND r.number = m.number)
      OR EXISTS (SELECT 1 FROM holdfast_queue_delayed d
        WHERE d.queue = m.queue AND d.due_ms = m.due_ms AND d.number = m.number)))
  WHERE next IS NOT NULL`

/** A row of `holdfast_queue_seen` under the negated queue id records when a message id was cancelled. */
const RECORD_CANCEL = `
  UPDATE OR REPLACE holdfast_queue_seen
  SET queue = -?1, until_ms = ${now} + (SELECT retain_ms FROM holdfast_queue WHERE id = ?1)
  WHERE queue = ?1 AND id = ?2 AND EXISTS ${target}`

const CANCELLED = `
  SELECT max(0, ${now} + q.retain_ms - s.until_ms) AS ago_ms
  FROM holdfast_queue_seen s JOIN holdfast_queue q ON q.id = ?1
  WHERE s.queue = -?1 AND s.id = ?2 AND s.until_ms > ${now}`

/** Must follow `advanceCounter`. */
export function cancelledStatement(queue: number, id: string): SqlStatement {
  return { sql: CANCELLED, parameters: [queue, id] }
}

const CANCEL: readonly string[] = [
  RECORD_CANCEL,
  UNBLOCK_NEXT,
  `DELETE FROM holdfast_queue_lane WHERE (queue, key, number) IN (
     SELECT queue, key, number FROM ${target} WHERE key IS NOT NULL)`,
  `DELETE FROM holdfast_queue_ready WHERE (queue, class, number) IN (
     SELECT queue, class, number FROM ${target})`,
  `DELETE FROM holdfast_queue_delayed WHERE (queue, due_ms, number) IN (
     SELECT queue, due_ms, number FROM ${target})`,
  `DELETE FROM holdfast_queue_message WHERE number IN (SELECT number FROM ${target})`,
]

/** The last statement changes a row if there was such a message. */
export function cancelStatements(queue: number, id: string): readonly SqlStatement[] {
  return CANCEL.map((sql) => ({ sql, parameters: [queue, id] }))
}
