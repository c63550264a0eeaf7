/**
 * The statements that publish messages. Each message is inserted separately, and then the whole batch is added to the state
 * tables.
 *
 * A message's `number` is its key and its place in the order. The batch first advances `next_number` by its count of messages.
 * If that gives 103 for three messages, they get the offsets 3, 2 and 1, and so the numbers 100, 101 and 102. A duplicate
 * inserts no row and leaves its number unused. The later statements find the new rows by that range of numbers.
 *
 * Each new message then gets its state (the tables begin with `holdfast_queue_`):
 *
 * - `dead`, if its ordering key is parked, which means that an earlier message of that key has failed for good.
 * - Otherwise `lane`, if it has a key. A lane lists the pending messages of one key, and only the first may be ready.
 * - `ready`, if it has no delay, and either has no key or is the first of its lane.
 * - `delayed`, if it has a delay. Such a message never has a key.
 *
 * A batch cannot branch, so a message with `once: 'remembered'` takes three statements that are linked by `changes()`, the
 * number of rows that the previous write changed. `RECORD_ID` changes a row only if the id is new or has expired. The insert
 * runs only if it did. `READ_DIGEST` gives a row only if the insert did not run. Nothing may come between the three, and
 * `parsePublishResults` relies on their order.
 */
import { isOtherMessage } from '../../../core/ports/data/message-digest.ts'
import type { Published, QueueMessage } from '../../../core/ports/queue-store.ts'
import type { SqlResult, SqlStatement } from '../../../core/runtime/sql.ts'
import { now } from '../due-clock.ts'

/**
 * Finds a waiting message with this id. One in flight does not count, because its handler may have started too early to see
 * the new data.
 */
const selectWaiting = (queue: string, id: string): string => `
  SELECT 1 FROM holdfast_queue_message w WHERE w.queue = ${queue} AND w.id = ${id}
    AND NOT EXISTS (SELECT 1 FROM holdfast_queue_in_flight f WHERE f.number = w.number)
    AND NOT EXISTS (SELECT 1 FROM holdfast_queue_dead d WHERE d.number = w.number)`

/** ?1 is the offset of the message's number below `next_number`. */
const STORE = `
  INSERT INTO holdfast_queue_message
    (number, queue, class, due_ms, published_ms, id, key, headers, body)
  SELECT c.next_number - ?1, ?2, ?3, CASE WHEN ?4 > 0 THEN c.clock_ms + ?4 ELSE 0 END,
    ?5, ?6, ?7, ?8, ?9
  FROM holdfast_counter c WHERE c.id = 1`

const storeOnce = {
  // `changes()` is that of `RECORD_ID`, which directly precedes this statement.
  remembered: `${STORE} AND changes() = 1`,
  'while-waiting': `${STORE} AND NOT EXISTS (${selectWaiting('?2', '?6')})`,
} as const

/**
 * The column `number` holds the negated digest of the message, or 0. The digest tells a repeated message from another one that
 * reuses its id. Release 0.6 stores the message's number there, which is positive, and so is never taken for a digest.
 */
const RECORD_ID = `
  INSERT INTO holdfast_queue_seen (queue, id, number, until_ms)
  SELECT q.id, ?2, -?3, c.clock_ms + q.retain_ms
  FROM holdfast_queue q CROSS JOIN holdfast_counter c WHERE q.id = ?1
  ON CONFLICT (queue, id) DO UPDATE SET number = excluded.number, until_ms = excluded.until_ms
    WHERE until_ms <= ${now}`

const READ_DIGEST = `
  SELECT -number AS digest FROM holdfast_queue_seen WHERE queue = ?1 AND id = ?2 AND number < 0 AND changes() = 0`

const PURGE_IDS = `
  DELETE FROM holdfast_queue_seen WHERE (queue, id) IN (
    SELECT queue, id FROM holdfast_queue_seen WHERE until_ms <= ${now}
    ORDER BY until_ms LIMIT ?1 + 0)`

/** The messages of this batch. ?1 is how many numbers it reserved. */
const newMessages = `holdfast_counter c
  CROSS JOIN holdfast_queue_message m ON m.number >= c.next_number - ?1`

const isParked = `EXISTS (
  SELECT 1 FROM holdfast_queue_parked p WHERE p.queue = m.queue AND p.key = m.key)`

const PARK = `
  INSERT INTO holdfast_queue_dead (queue, number, died_ms, reason)
  SELECT m.queue, m.number, c.clock_ms, p.reason
  FROM ${newMessages} CROSS JOIN holdfast_queue_parked p ON p.queue = m.queue AND p.key = m.key
  ORDER BY m.number`

const ADD_TO_LANES = `
  INSERT INTO holdfast_queue_lane (queue, key, number)
  SELECT m.queue, m.key, m.number FROM ${newMessages} WHERE m.key IS NOT NULL AND NOT ${isParked}`

// Without the plus sign SQLite builds an index of `due_ms` over all messages, for each batch.
const MARK_READY = `
  INSERT INTO holdfast_queue_ready (queue, class, number, since_ms)
  SELECT m.queue, m.class, m.number, c.clock_ms FROM ${newMessages}
  WHERE +m.due_ms = 0 AND (m.key IS NULL OR m.number = (
    SELECT min(l.number) FROM holdfast_queue_lane l WHERE l.queue = m.queue AND l.key = m.key))`

const DELAY = `
  INSERT INTO holdfast_queue_delayed (queue, due_ms, number, class)
  SELECT m.queue, m.due_ms, m.number, m.class FROM ${newMessages} WHERE m.due_ms > 0`

/** The ten priorities of release 0.1 are carried in a header, and map around the two classes: 4 is urgent, and 5 is normal. */
export function priorityClass(urgent: boolean, headers: QueueMessage['headers']): number {
  const priority = headers?.['holdfast-priority']
  if (priority !== undefined && /^\d$/.test(priority)) return Number(priority) - 4
  return urgent ? 0 : 1
}

export const statementCountOf = ({ once }: QueueMessage): number => (once === 'remembered' ? 3 : 1)

/** Must follow `advanceCounter(reading, messages.length)`. */
export function publishStatements(
  queue: number,
  messages: readonly QueueMessage[],
  wallMs: number,
): readonly SqlStatement[] {
  const count = messages.length
  const statements = messages.flatMap((message, index): SqlStatement[] => {
    const { id, body, key = null, headers, delayMs = 0, urgent = false, once, digest = 0 } = message
    const offset = count - index
    const parameters = [offset, queue, priorityClass(urgent, headers), delayMs, wallMs, id, key]
    const store: SqlStatement = {
      sql: once === undefined ? STORE : storeOnce[once],
      parameters: [...parameters, headers === undefined ? null : JSON.stringify(headers), body],
    }
    if (once !== 'remembered') return [store]
    const record = { sql: RECORD_ID, parameters: [queue, id, digest] }
    return [record, store, { sql: READ_DIGEST, parameters: [queue, id] }]
  })
  // Purges twice as many ids as were added, so that expired ones cannot pile up.
  const remembered = messages.filter(({ once }) => once === 'remembered').length
  if (remembered > 0) statements.push({ sql: PURGE_IDS, parameters: [2 * remembered] })
  const addForBatch = (sql: string): void => void statements.push({ sql, parameters: [count] })
  if (messages.some(({ key }) => key !== undefined)) {
    addForBatch(PARK)
    addForBatch(ADD_TO_LANES)
  }
  addForBatch(MARK_READY)
  if (messages.some(({ delayMs = 0 }) => delayMs > 0)) addForBatch(DELAY)
  return statements
}

/** @param results those of `publishStatements`. */
export function parsePublishResults(
  messages: readonly QueueMessage[],
  results: readonly SqlResult[],
): readonly Published[] {
  let index = 0
  return messages.map((message) => {
    const { once, digest } = message
    const isRemembered = once === 'remembered'
    const insert = results[isRemembered ? index + 1 : index]
    const known = isRemembered ? results[index + 2]?.rows[0]?.digest : undefined
    index += statementCountOf(message)
    if (insert?.changes === 1) return 'stored'
    return known !== undefined && isOtherMessage(Number(known), digest) ? 'reused' : 'duplicate'
  })
}
