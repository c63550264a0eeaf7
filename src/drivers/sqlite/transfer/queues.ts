/**
 * Queues in SQLite, for `holdfast move`. A target reserves the numbers of all messages and the positions of all dead letters
 * first, so a repeated page replaces its own rows.
 */
import type { Collection } from '../../../core/ports/transfer/collection.ts'
import type { MessageItem, QueueItem } from '../../../core/ports/transfer/queue-items.ts'
import type { SqlStatement } from '../../../core/runtime/sql.ts'
import {
  type QueueQueries,
  readOwnerRow,
  sqlQueueReader,
  toKeyRows,
} from '../../shared/transfer/message-tables.ts'
import { type QueueWriter, queueCollection } from '../../shared/transfer/queues.ts'
import { advanceAndReadCounter, createDueClock } from '../due-clock.ts'
import { priorityClass } from '../queues/publish.ts'
import type { SqliteTransferContext } from './context.ts'
import { messageTables, replaceRows } from './messages.ts'

const queries: Omit<QueueQueries, 'nowMs'> = {
  summary: `
    SELECT count(m.number) AS messages, min(m.number) - 1 AS start,
      (SELECT min(position) FROM holdfast_queue_dead WHERE queue = q.id) AS position_min,
      (SELECT max(position) FROM holdfast_queue_dead WHERE queue = q.id) AS position_max,
      (SELECT count(*) FROM holdfast_queue_parked WHERE queue = q.id AND key = '') AS pauses
    FROM holdfast_queue q LEFT JOIN holdfast_queue_message m ON m.queue = q.id WHERE q.id = ?`,
  messages: {
    columns: `m.number AS place, m.id, m.key AS lane, m.headers, m.body, m.published_ms, m.class < 1 AS urgent,
      m.attempts + (f.number IS NOT NULL) AS attempts, d.position, d.reason, p.reason AS parked,
      coalesce(d.died_ms, l.due_ms, r.since_ms, m.published_ms) AS since_ms,
      CASE WHEN d.number IS NOT NULL THEN 'd' WHEN l.number IS NOT NULL THEN 'l'
        WHEN coalesce(r.number, f.number) IS NULL THEN 'b' ELSE 'r' END AS state`,
    from: `FROM holdfast_queue_message m NOT INDEXED
      LEFT JOIN holdfast_queue_ready r ON r.queue = m.queue AND r.class = m.class AND r.number = m.number
      LEFT JOIN holdfast_queue_delayed l ON l.queue = m.queue AND l.due_ms = m.due_ms AND l.number = m.number
      LEFT JOIN holdfast_queue_in_flight f ON f.number = m.number
      LEFT JOIN holdfast_queue_dead d ON d.number = m.number
      LEFT JOIN holdfast_queue_parked p ON p.queue = m.queue AND p.key = m.key
      WHERE m.queue = ? AND m.number > CAST(? AS INTEGER) ORDER BY m.number`,
  },
  ids: `SELECT id, until_ms AS ends_ms FROM holdfast_queue_seen
    WHERE queue = ? AND id > ? AND +until_ms > ? ORDER BY id`,
}

const CREATE = `
  INSERT INTO holdfast_queue (namespace, name, length_max, retain_ms) VALUES (?1, ?2, ?3, ?4)
  ON CONFLICT (namespace, name) DO UPDATE SET length_max = ?3, retain_ms = ?4`

const PAUSE = `
  INSERT OR IGNORE INTO holdfast_queue_parked (queue, key, reason)
  SELECT id, '', 'paused' FROM holdfast_queue WHERE namespace = ?1 AND name = ?2 AND ?3`

/** SQLite gives the id of a deleted queue out again, and its cancelled ids may still be there. */
const DELETE_CANCELLED_IDS = `
  DELETE FROM holdfast_queue_seen WHERE queue = (SELECT -id FROM holdfast_queue WHERE namespace = ?1 AND name = ?2)`

/** AUTOINCREMENT remembers the position of this row after it is deleted. */
const RESERVE = `
  INSERT INTO holdfast_queue_dead (position, queue, number, died_ms, reason)
  SELECT coalesce(max(seq), 0) + ?1 + 1, 0, -1, 0, '' FROM sqlite_sequence WHERE name = 'holdfast_queue_dead'`
const RESERVED = 'DELETE FROM holdfast_queue_dead WHERE number = -1 RETURNING position'

/** The offsets that are added to a message's sequence number and to a dead letter's position. */
type Offsets = readonly [number: number, position: number]

export function sqliteQueueTransfer(context: SqliteTransferContext): Collection<QueueItem> {
  const { file, runtime, namespace } = context
  const tables = messageTables(context)
  const readClock = createDueClock(runtime.clock)
  const writer: QueueWriter = {
    async create(queue, { lengthMax, retainMs, isPaused, messages, positionMax }) {
      const { results } = await file.run({
        statements: [
          { sql: CREATE, parameters: [namespace, queue, lengthMax, retainMs] },
          { sql: PAUSE, parameters: [namespace, queue, Number(isPaused)] },
          { sql: RESERVE, parameters: [positionMax] },
          { sql: RESERVED },
          advanceAndReadCounter(readClock(), messages),
          { sql: DELETE_CANCELLED_IDS, parameters: [namespace, queue] },
        ],
      })
      return JSON.stringify([
        Number(results[4]?.rows[0]?.next_number) - messages - 1,
        Number(results[3]?.rows[0]?.position) - positionMax - 1,
      ] satisfies Offsets)
    },
    async addMessages(queue, messages, state) {
      const { id } = await readOwnerRow(tables, 'queue', queue)
      await file.run({ statements: messageStatements(id, messages, JSON.parse(state) as Offsets) })
      return state
    },
    async addIds(queue, ids) {
      const { id } = await readOwnerRow(tables, 'queue', queue)
      const rows = ids.map((item) => [item.isCancelled ? -id : id, item.id, 0, item.expiresAtMs])
      const statements = [replaceRows('holdfast_queue_seen', 'queue, id, number, until_ms', rows)]
      await file.run({ statements })
    },
  }
  const nowMs = async (): Promise<number> => readClock().wallMs
  return queueCollection(sqlQueueReader(tables, { ...queries, nowMs }), writer)
}

function messageStatements(
  queue: number,
  messages: readonly MessageItem[],
  [numberOffset, positionOffset]: Offsets,
): readonly SqlStatement[] {
  const items = messages.map((message) => {
    const { isUrgent, headers, sequence } = message
    // Other engines ignore the priority of 0.1 in the headers, so it may contradict the urgency.
    const priority = priorityClass(isUrgent, headers)
    const rank = priority < 1 === isUrgent ? priority : priorityClass(isUrgent, undefined)
    return { ...message, number: numberOffset + sequence, rank }
  })
  const inState = (state: MessageItem['state']) => items.filter((item) => item.state === state)
  return [
    replaceRows(
      'holdfast_queue_message',
      'number, queue, class, attempts, due_ms, published_ms, id, key, headers, body',
      items.map((item) => [
        item.number,
        queue,
        item.rank,
        item.attempts,
        item.state === 'delayed' ? item.sinceMs : 0,
        item.publishedAtMs,
        item.id,
        item.key,
        item.headers && JSON.stringify(item.headers),
        item.body,
      ]),
    ),
    replaceRows(
      'holdfast_queue_ready',
      'queue, class, number, since_ms',
      inState('ready').map((item) => [queue, item.rank, item.number, item.sinceMs]),
    ),
    replaceRows(
      'holdfast_queue_delayed',
      'queue, class, number, due_ms',
      inState('delayed').map((item) => [queue, item.rank, item.number, item.sinceMs]),
    ),
    replaceRows(
      'holdfast_queue_dead',
      'queue, number, died_ms, position, reason',
      items.flatMap(({ number, sinceMs, letter }) =>
        letter ? [[queue, number, sinceMs, positionOffset + letter.position, letter.reason]] : [],
      ),
    ),
    replaceRows(
      'holdfast_queue_lane',
      'queue, key, number',
      items.flatMap(({ key, number, letter }) => (key && !letter ? [[queue, key, number]] : [])),
    ),
    replaceRows(
      'holdfast_queue_parked',
      'queue, key, reason',
      toKeyRows(messages).flatMap(({ lane, parked }) =>
        parked === undefined ? [] : [[queue, lane, parked]],
      ),
    ),
  ]
}
