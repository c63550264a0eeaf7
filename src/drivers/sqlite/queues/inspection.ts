/**
 * `QueueInspection` on SQLite: lists and redrives dead letters. A dead letter keeps its number, so it returns to its original
 * position in the queue.
 */
import type { QueueInspection } from '../../../core/ports/queue-store.ts'
import type { SqlFile, SqlStatement } from '../../../core/runtime/sql.ts'
import { positionList, toPosition } from '../../shared/queue-admin/rows.ts'
import { requirePage, requireRedrive } from '../../shared/queue-arguments.ts'
import { advanceCounter, type ClockReading, now } from '../due-clock.ts'
import { parseMessage } from './claim.ts'

export interface SqliteInspectionOptions {
  readonly file: SqlFile
  readonly durability: 'full' | 'relaxed'
  readClock(): ClockReading
  queueId(queue: string): Promise<number>
  topic(queue: string): string
}

const DEAD_LETTERS = `
  SELECT d.position, d.reason, d.died_ms, m.id, m.key, m.headers, m.body, m.attempts
  FROM holdfast_queue_dead d CROSS JOIN holdfast_queue_message m ON m.number = d.number
  WHERE d.queue = ?1 AND d.position > ?2 ORDER BY d.position LIMIT ?3 + 0`

export const LAST_POSITION = `
  SELECT coalesce(max(position), 0) AS last FROM holdfast_queue_dead WHERE queue = ?1`

/** The most dead letters in one batch, so that it holds the write lock only briefly. */
const redriveMax = 1_000

/** Parameters: queue, ids as JSON, and `null` or a `positionList`. */
export const CHOOSE_IDS = `
  UPDATE holdfast_queue_dead SET returns = 1 WHERE queue = ?1 AND number IN (
    SELECT m.number FROM json_each(?2) e CROSS JOIN holdfast_queue_message m
      ON m.queue = ?1 AND m.id = e.value)
    AND (?3 IS NULL OR position IN (SELECT value FROM json_each('[' || ?3 || ']')))`

const CHOOSE_FIRST = `
  UPDATE holdfast_queue_dead SET returns = 1 WHERE position IN (
    SELECT position FROM holdfast_queue_dead WHERE queue = ?1 AND position <= ?2
    ORDER BY position LIMIT ${redriveMax})`

const deadMessages = `
  holdfast_queue_dead d CROSS JOIN holdfast_queue_message m ON m.number = d.number`
const isChosen = 'd.queue = ?1 AND d.returns = 1'

/** Marks a parked key's letters from the one that parked it, or from an older one that is marked. */
const CHOOSE_PARKED = `
  WITH letters AS MATERIALIZED (
    SELECT d.position, max(CASE WHEN m.attempts > 0 THEN d.position ELSE 0 END) OVER same AS head,
      min(CASE WHEN d.returns = 1 THEN d.position END) OVER same AS chosen
    FROM ${deadMessages} WHERE d.queue = ?1 AND m.key IN (
      SELECT p.key FROM ${deadMessages} CROSS JOIN holdfast_queue_parked p ON p.queue = m.queue AND p.key = m.key
      WHERE ${isChosen})
    WINDOW same AS (PARTITION BY m.key))
  UPDATE holdfast_queue_dead SET returns = 1
  WHERE position IN (SELECT position FROM letters WHERE position >= min(head, chosen))`

/** Moves the marked letters back to the queue. The last statement changes one row for each. */
export const RESTORE: readonly string[] = [
  `DELETE FROM holdfast_queue_parked WHERE (queue, key) IN (
     SELECT m.queue, m.key FROM ${deadMessages} WHERE ${isChosen} AND m.key IS NOT NULL)`,
  `INSERT INTO holdfast_queue_ready (queue, class, number, since_ms)
   SELECT m.queue, m.class, m.number, ${now} FROM ${deadMessages} WHERE ${isChosen} AND m.key IS NULL`,
  // If the key has another active message, the redriven ones wait behind it.
  `INSERT INTO holdfast_queue_ready (queue, class, number, since_ms)
   SELECT m.queue, 1, min(m.number), ${now} FROM ${deadMessages}
   WHERE ${isChosen} AND m.key IS NOT NULL AND NOT EXISTS (
     SELECT 1 FROM holdfast_queue_lane l WHERE l.queue = m.queue AND l.key = m.key)
   GROUP BY m.queue, m.key`,
  `INSERT INTO holdfast_queue_lane (queue, key, number)
   SELECT m.queue, m.key, m.number FROM ${deadMessages} WHERE ${isChosen} AND m.key IS NOT NULL`,
  `UPDATE holdfast_queue_message SET attempts = 0, due_ms = 0 WHERE number IN (
     SELECT d.number FROM holdfast_queue_dead d WHERE ${isChosen})`,
  'DELETE FROM holdfast_queue_dead WHERE queue = ?1 AND returns = 1',
]

export function sqliteQueueInspection(options: SqliteInspectionOptions): QueueInspection {
  const { file, durability, readClock, queueId, topic } = options

  async function redriveChosen(queue: string, id: number, choose: SqlStatement): Promise<number> {
    const statements = [
      advanceCounter(readClock()),
      choose,
      ...[CHOOSE_PARKED, ...RESTORE].map((sql) => ({ sql, parameters: [id] })),
    ]
    const { results } = await file.run({ statements, durability, hints: [topic(queue)] })
    return results.at(-1)?.changes ?? 0
  }

  return {
    async deadLetters(queue, page) {
      requirePage(page)
      const parameters = [await queueId(queue), BigInt(page.after ?? 0), page.limit]
      const { results } = await file.run({
        statements: [{ sql: DEAD_LETTERS, parameters }],
        mode: 'read',
      })
      return (results[0]?.rows ?? []).map((row) => ({
        position: toPosition(String(row.position)),
        message: parseMessage(row),
        reason: String(row.reason),
        attempts: Number(row.attempts),
        diedAtMs: Number(row.died_ms),
      }))
    },
    async redrive(queue, ids, positions) {
      requireRedrive(ids, positions)
      const id = await queueId(queue)
      if (ids !== 'all') {
        const parameters = [id, JSON.stringify(ids), positionList(positions)]
        return redriveChosen(queue, id, { sql: CHOOSE_IDS, parameters })
      }
      const statements = [{ sql: LAST_POSITION, parameters: [id] }]
      const { results } = await file.run({ statements, mode: 'read' })
      const first = { sql: CHOOSE_FIRST, parameters: [id, results[0]?.rows[0]?.last ?? 0] }
      let total = 0
      for (let moved = -1; moved !== 0; total += moved)
        moved = await redriveChosen(queue, id, first)
      return total
    },
  }
}
