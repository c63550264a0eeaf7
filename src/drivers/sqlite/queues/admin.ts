/**
 * `QueueAdmin` on SQLite. A queue is paused while `holdfast_queue_parked` has a row for the empty key, which no message can
 * have.
 *
 * A batch cannot pass rows from one statement to the next. So a discard first marks its dead letters with `returns = 1`, as a
 * redrive does, and the following statements act on the marked ones. No mark outlasts its batch.
 *
 * A parked key has one dead letter that failed, its head, and behind it followers that never had an attempt. Discarding the head
 * by id unparks the key and restores the followers.
 */
import type { QueueAdmin } from '../../../core/ports/data/queue-admin.ts'
import type { SqlRow, SqlStatement, SqlValue } from '../../../core/runtime/sql.ts'
import { matchesMax, namesMax, queueAdmin, type Segment } from '../../shared/queue-admin/admin.ts'
import {
  type ListedRow,
  positionList,
  readMessagePage,
  toListedMessage,
} from '../../shared/queue-admin/rows.ts'
import { advanceCounter, clockParameters, nowForReads } from '../due-clock.ts'
import { limitBySize } from './claim.ts'
import { CHOOSE_IDS, LAST_POSITION, RESTORE, type SqliteInspectionOptions } from './inspection.ts'

// Statements that list begin with the three parameters of the clock, the namespace and the queue. In them `m` is a message, `d` its
// dead letter, `f` its delivery in flight, and `c` the consumer of that.
const queueIdByName = '(SELECT id FROM holdfast_queue WHERE namespace = ?4 AND name = ?5)'
const isConsumerExpired = '(c.boot <> ?3 OR c.alive_until_ms < ?2)'
const isReady = `EXISTS (SELECT 1 FROM holdfast_queue_ready r
  WHERE r.queue = m.queue AND r.class = m.class AND r.number = m.number)`
const isDelayed = `EXISTS (SELECT 1 FROM holdfast_queue_delayed l
  WHERE l.queue = m.queue AND l.due_ms = m.due_ms AND l.number = m.number)`

const segmentSql = `CASE WHEN d.number IS NOT NULL THEN 'dead'
  WHEN f.number IS NOT NULL THEN CASE WHEN ${isConsumerExpired} THEN 'abandoned' ELSE 'in-flight' END
  WHEN ${isReady} THEN 'ready'
  WHEN ${isDelayed} THEN CASE WHEN m.due_ms <= ${nowForReads} THEN 'due' ELSE 'delayed' END
  ELSE 'blocked' END`

/** @param table has a row `s` for each message. */
const select = (table: string, sortKey: string): string => `
  SELECT ${segmentSql} AS segment, CAST(${sortKey} AS TEXT) AS place, CAST(m.number AS TEXT) AS row_id,
    m.id, m.key, m.headers, m.body, m.published_ms, d.reason, coalesce(d.died_ms, m.due_ms) AS since_ms,
    m.attempts + (f.number IS NOT NULL) AS attempts
  FROM ${table} s CROSS JOIN holdfast_queue_message m ON m.number = s.number
  LEFT JOIN holdfast_queue_dead d ON d.number = m.number
  LEFT JOIN holdfast_queue_in_flight f ON f.number = m.number
  LEFT JOIN holdfast_queue_consumer c ON c.id = f.consumer`

/** ?6 and ?7 are the cursor's sort key and row id, ?8 and ?9 the range of time, and ?10 the limit. */
const selectPage = (table: string, sortKey: string, condition: string): string => `
  ${select(table, sortKey)} WHERE ${condition} AND (${sortKey}, s.number) > (?6, ?7)
    AND m.published_ms BETWEEN ?8 AND ?9 ORDER BY ${sortKey}, s.number LIMIT ?10 + 0`

const ready = (condition: string): string =>
  selectPage('holdfast_queue_ready', 's.class', `s.queue = ${queueIdByName} AND ${condition}`)
const delayed = (comparison: string): string =>
  selectPage(
    'holdfast_queue_delayed',
    's.due_ms',
    `s.queue = ${queueIdByName} AND s.due_ms ${comparison} ${nowForReads}`,
  )
const inFlight = (condition: string): string =>
  selectPage('holdfast_queue_in_flight', 'm.class', `m.queue = ${queueIdByName} AND ${condition}`)

const LIST: Readonly<Record<Segment, string>> = {
  urgent: ready('s.class < 1'),
  // The unary plus makes SQLite seek the index by the cursor rather than by the class.
  ready: ready('+s.class >= 1'),
  due: delayed('<='),
  delayed: delayed('>'),
  abandoned: inFlight(isConsumerExpired),
  'in-flight': inFlight(`NOT ${isConsumerExpired}`),
  blocked: selectPage(
    'holdfast_queue_lane',
    'm.class',
    `s.queue = ${queueIdByName} AND ${segmentSql} = 'blocked'`,
  ),
  // The condition on ?7 is always true. It exists because a statement must mention every parameter.
  dead: `${select('holdfast_queue_dead', 's.position')}
    WHERE s.queue = ${queueIdByName} AND s.position < ?6 AND ?7 >= 0 AND s.died_ms BETWEEN ?8 AND ?9
    ORDER BY s.position DESC LIMIT ?10 + 0`,
}

const FIND = `${select('holdfast_queue_message', 'coalesce(d.position, 0)')}
  WHERE s.queue = ${queueIdByName} AND s.id = ?6 ORDER BY s.number LIMIT ${matchesMax}`

const NAMES = `SELECT name FROM holdfast_queue WHERE namespace = ?1 ORDER BY name LIMIT ${namesMax}`

const IS_PAUSED = `SELECT 1 FROM holdfast_queue q JOIN holdfast_queue_parked p ON p.queue = q.id AND p.key = ''
  WHERE q.namespace = ?1 AND q.name = ?2`
const PAUSE = `INSERT OR IGNORE INTO holdfast_queue_parked (queue, key, reason) VALUES (?1, '', 'paused')`
const RESUME = `DELETE FROM holdfast_queue_parked WHERE queue = ?1 AND key = ''`

const oldestDead =
  'SELECT number FROM holdfast_queue_dead WHERE queue = ?1 AND position <= ?2 ORDER BY position'

const deadMessages =
  'holdfast_queue_dead d CROSS JOIN holdfast_queue_message m ON m.number = d.number'
const markedKeys = `SELECT m.key FROM ${deadMessages} WHERE d.queue = ?1 AND d.returns = 1`

/** Parameters: queue, position. */
const CHOOSE_OLDEST = `
  UPDATE holdfast_queue_dead SET returns = 1 WHERE number IN (
    SELECT number FROM (${oldestDead} LIMIT ${limitBySize(`${oldestDead} LIMIT 1000`, '1000')}))`

/** Also frees their ids. The last statement changes one row for each marked letter. */
const DELETE_MARKED: readonly string[] = [
  `DELETE FROM holdfast_queue_seen WHERE queue = ?1 AND id IN (
     SELECT m.id FROM ${deadMessages} WHERE d.queue = ?1 AND d.returns = 1)`,
  `DELETE FROM holdfast_queue_message WHERE number IN (
     SELECT number FROM holdfast_queue_dead WHERE queue = ?1 AND returns = 1)`,
  'DELETE FROM holdfast_queue_dead WHERE queue = ?1 AND returns = 1',
]

/** Unparks the keys whose letters are all marked. */
const UNPARK_EMPTY = `
  DELETE FROM holdfast_queue_parked AS p WHERE queue = ?1 AND key IN (${markedKeys})
    AND NOT EXISTS (SELECT 1 FROM ${deadMessages} WHERE d.queue = ?1 AND d.returns = 0 AND m.key = p.key)`

/** Unparks the keys that keep no head: their newest letter with an attempt is marked, or they have none. */
const UNPARK_HEADLESS = `
  DELETE FROM holdfast_queue_parked WHERE queue = ?1 AND key IN (
    SELECT m.key FROM ${deadMessages} WHERE d.queue = ?1 AND m.key IN (${markedKeys}) GROUP BY m.key
    HAVING max(CASE WHEN m.attempts > 0 AND d.returns = 1 THEN d.position ELSE 0 END)
      = max(CASE WHEN m.attempts > 0 THEN d.position ELSE 0 END))`

/** Marks the followers of the keys that have just been unparked. Only a key that was parked has letters without an attempt. */
const CHOOSE_FOLLOWERS = `
  UPDATE holdfast_queue_dead SET returns = 1 WHERE position IN (
    SELECT d.position FROM ${deadMessages} WHERE d.queue = ?1 AND m.attempts = 0 AND m.key IS NOT NULL
      AND m.key NOT IN (SELECT key FROM holdfast_queue_parked WHERE queue = ?1))`

export function sqliteQueueAdmin(options: SqliteInspectionOptions, namespace: string): QueueAdmin {
  const { file, durability, readClock, queueId, topic } = options

  async function read(sql: string, parameters: readonly SqlValue[]): Promise<readonly SqlRow[]> {
    const { results } = await file.run({ statements: [{ sql, parameters }], mode: 'read' })
    return results[0]?.rows ?? []
  }

  async function readMessages(sql: string, queue: string, values: readonly SqlValue[]) {
    const rows = await read(sql, [...clockParameters(readClock()), namespace, queue, ...values])
    return rows as readonly unknown[] as readonly ListedRow[]
  }

  const forQueue = (queue: number, queries: readonly string[]): SqlStatement[] =>
    queries.map((sql) => ({ sql, parameters: [queue] }))

  async function discardOldest(queue: number, position: SqlValue): Promise<number> {
    const statements = [
      { sql: CHOOSE_OLDEST, parameters: [queue, position] },
      ...forQueue(queue, [UNPARK_EMPTY, ...DELETE_MARKED]),
    ]
    return (await file.run({ statements, durability })).results.at(-1)?.changes ?? 0
  }

  async function discardIds(
    name: string,
    ids: readonly string[],
    positions: readonly string[] | undefined,
  ): Promise<number> {
    const queue = await queueId(name)
    const deletion = [
      advanceCounter(readClock()),
      { sql: CHOOSE_IDS, parameters: [queue, JSON.stringify(ids), positionList(positions)] },
      ...forQueue(queue, [UNPARK_HEADLESS, ...DELETE_MARKED]),
    ]
    const statements = [...deletion, ...forQueue(queue, [CHOOSE_FOLLOWERS, ...RESTORE])]
    const { results } = await file.run({ statements, durability, hints: [topic(name)] })
    return results[deletion.length - 1]?.changes ?? 0
  }

  return queueAdmin({
    names: async () => (await read(NAMES, [namespace])).map(({ name }) => String(name)),
    read: (queue, query) =>
      readMessagePage(query, ({ segment, place, rowId, fromMs, toMs, limit }) =>
        readMessages(LIST[segment], queue, [BigInt(place), BigInt(rowId), fromMs, toMs, limit]),
      ),
    find: async (queue, id) => (await readMessages(FIND, queue, [id])).map(toListedMessage),
    async discard(name, ids, positions) {
      if (ids !== 'all') return discardIds(name, ids, positions)
      const queue = await queueId(name)
      const last = (await read(LAST_POSITION, [queue]))[0]?.last ?? 0
      let total = 0
      for (let deleted = -1; deleted !== 0; total += deleted)
        deleted = await discardOldest(queue, last)
      return total
    },
    async pause(queue, isPaused) {
      const statements = [{ sql: isPaused ? PAUSE : RESUME, parameters: [await queueId(queue)] }]
      await file.run({ statements, durability, hints: [topic(queue)] })
    },
    isPaused: async (queue) => (await read(IS_PAUSED, [namespace, queue])).length > 0,
  })
}
