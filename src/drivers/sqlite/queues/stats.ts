/**
 * The statistics of a queue in SQLite. Rows are counted, so the cost grows with the queue, but the read blocks no writer.
 */
import type { QueueStats } from '../../../core/ports/queue-store.ts'
import type { SqlOutcome, SqlStatement } from '../../../core/runtime/sql.ts'
import { type ClockReading, clockParameters, nowForReads } from '../due-clock.ts'

/** Requeued messages are at the front, so the oldest need not be the first. */
const front = (rank: number): string => `SELECT * FROM (
  SELECT since_ms FROM holdfast_queue_ready WHERE queue = ?4 AND class = ${rank}
  ORDER BY number LIMIT 100)`

/** The front of each class. The priorities of release 0.1 are the classes -4 to 5. */
const fronts = Array.from({ length: 10 }, (_, index) => front(index - 4)).join(' UNION ALL ')

// Due messages count as ready, even if no consumer has promoted them yet.
const isDue = `due_ms <= ${nowForReads}`

// The messages of expired consumers also count as ready. Consumers of an earlier boot count as expired since this boot.
const held = `holdfast_queue_consumer c CROSS JOIN holdfast_queue_in_flight f
  ON f.consumer = c.id WHERE c.queue = ?4`
const isExpired = '(c.boot <> ?3 OR c.alive_until_ms < ?2)'

const COUNT = `
  SELECT
    (SELECT count(*) FROM holdfast_queue_ready WHERE queue = ?4) AS ready,
    (SELECT count(*) FROM holdfast_queue_delayed WHERE queue = ?4 AND ${isDue}) AS due,
    (SELECT count(*) FROM holdfast_queue_delayed WHERE queue = ?4 AND NOT ${isDue}) AS delayed,
    (SELECT count(*) FROM ${held} AND NOT ${isExpired}) AS in_flight,
    (SELECT count(*) FROM ${held} AND ${isExpired}) AS abandoned,
    (SELECT max(?2 - CASE WHEN c.boot = ?3 THEN c.alive_until_ms ELSE 0 END)
      FROM ${held} AND ${isExpired}) AS abandoned_ms,
    (SELECT count(*) - count(DISTINCT key) FROM holdfast_queue_lane WHERE queue = ?4) AS blocked,
    (SELECT count(*) FROM holdfast_queue_dead WHERE queue = ?4) AS dead,
    ${nowForReads} - (SELECT min(since_ms) FROM (
      ${fronts} UNION ALL
      SELECT * FROM (SELECT due_ms FROM holdfast_queue_delayed WHERE queue = ?4 AND ${isDue}
        ORDER BY due_ms LIMIT 1))) AS oldest_ms`

export function statsStatement(queue: number, reading: ClockReading): SqlStatement {
  return { sql: COUNT, parameters: [...clockParameters(reading), queue] }
}

export function parseQueueStats({ results }: SqlOutcome): QueueStats {
  const row = results[0]?.rows[0] ?? {}
  return {
    ready: Number(row.ready) + Number(row.due) + Number(row.abandoned),
    oldestMs: Math.max(0, Number(row.oldest_ms ?? 0), Math.floor(Number(row.abandoned_ms ?? 0))),
    delayed: Number(row.delayed),
    inFlight: Number(row.in_flight),
    blocked: Number(row.blocked),
    dead: Number(row.dead),
  }
}
