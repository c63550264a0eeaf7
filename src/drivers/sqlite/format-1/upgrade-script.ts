/**
 * The SQL that moves the contents of a 0.1 file into the tables of format 2 and drops the old ones. It runs as one migration,
 * after those tables have been created and `upgrade.ts` has filled the staging tables.
 */

import { convertedSpaces, counterSpace } from '../../shared/format-1/records.ts'
import { type ClockReading, clockNow } from '../due-clock.ts'

/** Release 0.1 ignores these tables, so a file stays valid for it until the migration commits. */
export const stagingTables: readonly string[] = [
  `CREATE TABLE IF NOT EXISTS holdfast_upgrade_namespace (
     namespace TEXT PRIMARY KEY, prefix TEXT NOT NULL)`,
  `CREATE TABLE IF NOT EXISTS holdfast_upgrade_counter_space (
     space TEXT PRIMARY KEY, prefix TEXT NOT NULL)`,
  `CREATE TABLE IF NOT EXISTS holdfast_upgrade_record (
     place INTEGER NOT NULL, is_alias INTEGER NOT NULL, namespace TEXT NOT NULL, version INTEGER NOT NULL,
     space TEXT NOT NULL, key TEXT NOT NULL, keeps_due INTEGER NOT NULL, value TEXT NOT NULL,
     UNIQUE (place, space, key))`,
]

export const namespaces = `
  SELECT namespace FROM holdfast_record_sequence UNION SELECT namespace FROM holdfast_record_counter
  UNION SELECT namespace FROM holdfast_lease`

const isConverted = `r.space IN (${convertedSpaces.map(quoted).join(', ')})`
const isStaged = 's.place = r.place AND s.namespace = r.namespace AND s.version = r.version'

/** Records that need converting and have no current row in the staging table. */
export const unstaged: string = `
  FROM holdfast_record r
  WHERE ${isConverted} AND NOT EXISTS (SELECT 1 FROM holdfast_upgrade_record s WHERE ${isStaged})`

/** The name of the constraint that fails if a process of 0.1 has written since the staging. */
export const notStopped = 'holdfast_0_1_is_stopped'

/** SQL has no assertion, so each count of unstaged rows is inserted into a table whose constraint accepts only 0. */
const guard = `
  CREATE TABLE holdfast_upgrade_guard (missing INTEGER CONSTRAINT ${notStopped} CHECK (missing = 0));
  INSERT INTO holdfast_upgrade_guard SELECT count(*) ${unstaged};
  INSERT INTO holdfast_upgrade_guard SELECT count(*) FROM (${namespaces})
    WHERE namespace NOT IN (SELECT namespace FROM holdfast_upgrade_namespace);
  INSERT INTO holdfast_upgrade_guard SELECT count(*) FROM holdfast_record_counter
    WHERE space NOT IN (SELECT space FROM holdfast_upgrade_counter_space);`

const dropped = [
  'lease',
  'lease_floor',
  'lease_waiter',
  'record',
  'record_sequence',
  'record_counter',
  'registry',
  'session',
  'entry',
  'registry_event',
  'work_message',
  'work_body',
  'work_seen',
  'work_lane',
  'work_queue',
  'upgrade_namespace',
  'upgrade_counter_space',
  'upgrade_record',
  'upgrade_guard',
  'upgrade_message',
]

/** The states of a message in 0.1. */
const queued = 0
const leased = 1
const blocked = 2
const dead = 3

/** Messages that have a key and wait behind another one, with a delay of their own. */
export const delayedFollowerCount: string = `
  SELECT count(*) AS count FROM holdfast_work_message WHERE state = ${blocked} AND delayed = 1`

export function upgradeScript(reading: ClockReading): string {
  const { wallMs, monotonicMs } = reading
  const boot = quoted(reading.bootId)
  // Each queue and namespace had a clock of its own. Adding this to one of its times gives the file's time.
  const shift = `(${wallMs} - ${clockNow(String(wallMs), String(monotonicMs), boot)})`
  return [
    guard,
    leases(boot, monotonicMs),
    records(shift),
    queues(shift, boot, reading),
    `UPDATE holdfast_counter SET clock_ms = ${wallMs}, clock_monotonic_ms = ${monotonicMs},
       clock_boot = ${boot}, next_number = 1 + max(
         coalesce((SELECT max(version) FROM holdfast_record_sequence), 1),
         coalesce((SELECT max(number) FROM holdfast_queue_message), 1));`,
    ...dropped.map((table) => `DROP TABLE holdfast_${table};`),
  ].join('\n')
}

/** A lease that has not expired stays held: its holder may not have stopped. */
function leases(boot: string, monotonicMs: number): string {
  const last = `max(coalesce((SELECT max(token) FROM holdfast_lease), 0),
    coalesce((SELECT max(token) FROM holdfast_lease_floor), 0))`
  return `
  UPDATE holdfast_lease_token SET last = ${last}, reserved = ${last}, boot = ${boot};
  INSERT INTO holdfast_lease_holder (key, slot, token, attempt, holder, until_ms, capacity)
  SELECT n.prefix || l.name, 0, l.token, l.attempt, l.holder, l.expires_ms, 1
  FROM holdfast_lease l JOIN holdfast_upgrade_namespace n USING (namespace)
  WHERE l.attempt IS NOT NULL AND l.boot = ${boot} AND l.expires_ms > ${monotonicMs};`
}

/** Copies the unchanged records, then the converted ones, then their aliases where the key is free, and then the counters. */
function records(shift: string): string {
  const into = 'INTO holdfast_document (space, key, version, due_ms, expires_ms, value)'
  const scopes = `JOIN holdfast_upgrade_namespace n ON n.namespace = r.namespace
    JOIN holdfast_record_sequence q ON q.namespace = r.namespace`
  const staged = (isAlias: number): string => `${into}
    SELECT n.prefix || s.space, s.key, r.version, CASE WHEN s.keeps_due THEN r.due_ms + ${shift} END,
      r.expires_ms + ${shift}, s.value
    FROM holdfast_upgrade_record s JOIN holdfast_record r ON ${isStaged} ${scopes}
    WHERE s.is_alias = ${isAlias};`
  return `
  INSERT ${into}
    SELECT n.prefix || r.space, r.key, r.version, r.due_ms + ${shift}, r.expires_ms + ${shift}, r.value
    FROM holdfast_record r ${scopes} WHERE NOT ${isConverted};
  INSERT ${staged(0)}
  INSERT OR IGNORE ${staged(1)}
  INSERT ${into}
    SELECT n.prefix || ${quoted(counterSpace)}, s.prefix || c.key, 1, NULL, NULL, CAST(c.value AS TEXT)
    FROM holdfast_record_counter c JOIN holdfast_upgrade_namespace n USING (namespace)
      JOIN holdfast_upgrade_counter_space s ON s.space = c.space;`
}

/** A message in flight is delivered again when its lease would have expired; the interrupted attempt counts. */
function queues(shift: string, boot: string, { wallMs, monotonicMs }: ClockReading): string {
  // A lane's `kind` is the queue's name, `@` and a version, or else a kind of its own. These and the priority become headers,
  // unless they are the defaults: version 1 and priority 5.
  const version = 'substr(l.kind, length(q.name) + 2)'
  const isOwnKind = `l.kind = q.name || '@' || CAST(CAST(${version} AS INTEGER) AS TEXT)`
  const headers = `json_patch(coalesce(m.headers, '{}'), json_object(
    'holdfast-version', CASE WHEN ${isOwnKind} THEN nullif(${version}, '1') END,
    'holdfast-kind', CASE WHEN NOT ${isOwnKind} THEN l.kind END,
    'holdfast-priority', CAST(nullif(l.priority, 5) AS TEXT)))`
  const dueMs = `CASE
    WHEN m.state = ${leased} AND m.lease_boot = ${boot} THEN ${wallMs} + m.lease_until_ms - ${monotonicMs}
    WHEN m.state IN (${queued}, ${blocked}) THEN m.due_ms + ${shift} ELSE 0 END`
  const isFront = `u.state IN (${queued}, ${leased})`
  const moved = 'holdfast_upgrade_message u JOIN holdfast_queue_message m USING (number)'
  return `
  INSERT INTO holdfast_queue (id, namespace, name, length_max, retain_ms)
    SELECT id, namespace, name, length_max, dedup_ms FROM holdfast_work_queue;

  -- 0.1 delivered the messages of one priority by due time, and those of one key in the order sent.
  CREATE TABLE holdfast_upgrade_message AS
    SELECT m.seq, m.state, ${dueMs} AS due_ms, row_number() OVER (
        ORDER BY m.queue, CASE WHEN m.key IS NULL THEN m.due_ms
          ELSE m.latest_ms END, m.seq) AS number
    FROM (SELECT *, max(published_ms) OVER (PARTITION BY queue, key ORDER BY seq) AS latest_ms
      FROM holdfast_work_message) m JOIN holdfast_work_queue q ON q.id = m.queue;

  INSERT INTO holdfast_queue_message
      (number, queue, class, attempts, due_ms, published_ms, id, key, headers, body)
    SELECT u.number, m.queue, l.priority - 4, m.attempt,
      CASE WHEN u.due_ms > ${wallMs} THEN u.due_ms ELSE 0 END, m.published_ms, m.id, m.key,
      nullif(${headers}, '{}'),
      CASE WHEN b.body GLOB 'j*' THEN substr(b.body, 2) ->> '$' ELSE substr(b.body, 2) END
    FROM holdfast_upgrade_message u JOIN holdfast_work_message m USING (seq)
      JOIN holdfast_work_body b USING (seq) JOIN holdfast_work_lane l ON l.id = m.lane
      JOIN holdfast_work_queue q ON q.id = m.queue;

  INSERT INTO holdfast_queue_ready (queue, class, number, since_ms)
    SELECT m.queue, m.class, m.number, CASE WHEN u.due_ms > 0 THEN u.due_ms ELSE ${wallMs} END
    FROM ${moved} WHERE ${isFront} AND m.due_ms = 0;
  INSERT INTO holdfast_queue_delayed (queue, due_ms, number, class)
    SELECT m.queue, m.due_ms, m.number, m.class FROM ${moved} WHERE ${isFront} AND m.due_ms > 0;
  INSERT INTO holdfast_queue_lane (queue, key, number)
    SELECT m.queue, m.key, m.number FROM ${moved} WHERE m.key IS NOT NULL AND u.state <> ${dead};
  INSERT INTO holdfast_queue_dead (queue, number, died_ms, reason)
    SELECT m.queue, u.number, m.died_ms, m.reason
    FROM holdfast_upgrade_message u JOIN holdfast_work_message m USING (seq)
    WHERE u.state = ${dead} ORDER BY seq;
  INSERT INTO holdfast_queue_seen (queue, id, number, until_ms)
    SELECT s.queue, s.id, 0, s.expires_ms + ${shift}
    FROM holdfast_work_seen s JOIN holdfast_work_queue q ON q.id = s.queue;`
}

function quoted(text: string): string {
  return `'${text.replaceAll("'", "''")}'`
}
