/**
 * The tables of the event store, and their statements. A row holds all events of one command, and only an erasure changes them.
 *
 * On a server, rows commit in another order than they get their `seq`, so no reader goes on from the largest it has seen. A command
 * is pending until a reader gives it the next position. On Postgres it has a row in `holdfast_event_pending` until then, and on MySQL
 * its `position` is null. SQLite has one writer at a time, so there `seq` is the position.
 */

import type {
  PartStatement,
  PartTables,
  PartValue,
  SqlDialect,
} from '../../../core/ports/transaction.ts'
import type { SqlMigration, SqlSchema } from '../../../core/runtime/migrations/sql-schema.ts'
import { statements as mysqlBaseline } from './migrations/001-baseline-event-store.mysql.sql'
import { statements as postgresBaseline } from './migrations/001-baseline-event-store.postgres.sql'
import { statements as sqliteBaseline } from './migrations/001-baseline-event-store.sqlite.sql'
import { statements as mysqlPublishers } from './migrations/002-publishers.mysql.sql'
import { statements as postgresPublishers } from './migrations/002-publishers.postgres.sql'
import { statements as sqlitePublishers } from './migrations/002-publishers.sqlite.sql'

/** `revision` counts the commands of a key from 1. The sequence of `seq` must keep CACHE 1. */
export const eventTables: PartTables = {
  postgres: postgresBaseline,
  sqlite: sqliteBaseline,
  mysql: mysqlBaseline,
}

const publishers: SqlMigration = {
  name: 'publishers',
  postgres: postgresPublishers,
  mysql: mysqlPublishers,
  sqlite: sqlitePublishers,
}

export const eventSchema: SqlSchema = {
  name: 'event-store',
  baseline: eventTables,
  migrations: [{ ...publishers, isOptional: true }],
  numbered: [{ table: 'holdfast_event', column: 'seq' }],
}

/** What `publish` needs. An aggregate without it starts without that migration. */
export const publisherSchema: SqlSchema = { ...eventSchema, migrations: [publishers] }

/** The most commands in one page. */
export const pageMax = 256

/** Stored: the id of every row that `erase` appends begins with it. The row has no events. */
export const erasurePrefix = 'holdfast:erasure'
export const isErasureSql: string = `substr(e.id, 1, ${erasurePrefix.length}) = '${erasurePrefix}'`

/** The statements that the dialects do not share. `key` is reserved on MySQL, unless it follows a table's alias. */
export interface Statements {
  readonly append: string
  readFrom(limit: number): string
  readonly readKey: string
  readonly head: string
  readonly positionOf: string
  readonly deleteSnapshots: string
  /**
   * As `append`, and replaces the events of all earlier revisions. It changes nothing if the revision is taken.
   * @param row the values of `append`.
   * @param emptied the new content of the column `events` for each earlier revision, from revision 1.
   */
  erase(row: readonly PartValue[], emptied: readonly string[]): PartStatement
}

const insert = `INSERT INTO holdfast_event (aggregate, key, revision, id, events, at)
  VALUES (?, ?, ?, ?, ?, ?) ON CONFLICT DO NOTHING RETURNING aggregate, seq`
const columns = 'e.key, e.revision, e.id, e.events, e.at'
const keyPage = (position: string): string =>
  `WHERE e.aggregate = ? AND e.key = ? AND e.revision > ? AND ${position} <= ? ORDER BY e.revision LIMIT ${pageMax}`

const insertOnMysql =
  'INSERT INTO holdfast_event (aggregate, `key`, revision, id, events, at) VALUES (?, ?, ?, ?, ?, ?)'
const deleteSnapshots = (key: string): string =>
  `DELETE FROM holdfast_event_snapshot WHERE aggregate = ? AND ${key} = ?`

const eraseOnPostgres = `WITH added AS (${insert}, key), emptied AS (
    UPDATE holdfast_event e SET events = body.events
    FROM added, jsonb_array_elements_text(?::text::jsonb) WITH ORDINALITY AS body (events, revision)
    WHERE e.aggregate = added.aggregate AND e.key = added.key AND e.revision = body.revision)
  INSERT INTO holdfast_event_pending SELECT aggregate, seq FROM added RETURNING seq`

/**
 * SQLite cannot insert and update in separate parts of one statement, so this is one upsert. `added` has the erasure's row, or
 * no row if its revision is taken. The earlier revisions are joined to it and inserted again, and their conflicts replace
 * `events`.
 */
const eraseOnSqlite = `WITH erasure (aggregate, key, revision, id, events, at) AS (VALUES (?, ?, ?, ?, ?, ?)),
    added AS (SELECT * FROM erasure a WHERE NOT EXISTS (
      SELECT 1 FROM holdfast_event e WHERE e.aggregate = a.aggregate AND e.key = a.key AND e.revision = a.revision))
  INSERT INTO holdfast_event (aggregate, key, revision, id, events, at)
  SELECT * FROM added UNION ALL
  SELECT e.aggregate, e.key, e.revision, e.id, body.value, e.at FROM added a CROSS JOIN json_each(?) body CROSS JOIN holdfast_event e
    WHERE e.aggregate = a.aggregate AND e.key = a.key AND e.revision = body.key + 1
  ON CONFLICT (aggregate, key, revision) DO UPDATE SET events = excluded.events RETURNING seq, revision`

/**
 * One upsert: the erasure's row, and a row with an empty id for each earlier revision, whose conflict replaces `events`.
 *
 * The erasure's row is the only one with an id. If it conflicts too, a concurrent command has taken its revision, and the
 * statement must change nothing. `revision - (VALUES(id) <> '')` then gives that command the revision of its predecessor, which
 * violates the unique index and fails the whole statement.
 */
function eraseOnMysql(row: readonly PartValue[], emptied: readonly string[]): PartStatement {
  const stream = row.slice(0, 2)
  return {
    text: `${insertOnMysql}${", (?, ?, ?, '', ?, 0)".repeat(emptied.length)}
      ON DUPLICATE KEY UPDATE events = VALUES(events), revision = revision - (VALUES(id) <> '')`,
    values: [...row, ...emptied.flatMap((events, at) => [...stream, at + 1, events])],
  }
}

export const statements: Readonly<Record<SqlDialect, Statements>> = {
  postgres: {
    deleteSnapshots: deleteSnapshots('key'),
    erase: (row, emptied) => ({ text: eraseOnPostgres, values: [...row, JSON.stringify(emptied)] }),
    append: `WITH added AS (${insert})
      INSERT INTO holdfast_event_pending SELECT aggregate, seq FROM added RETURNING seq`,
    readFrom: (limit) => `SELECT o.position, e.* FROM holdfast_event_order o, LATERAL
        (SELECT key, revision, id, events, at FROM holdfast_event WHERE seq = o.seq LIMIT 1) e
      WHERE o.aggregate = ? AND o.position >= ? ORDER BY o.position LIMIT ${limit}`,
    readKey: `SELECT o.position, ${columns} FROM holdfast_event e, LATERAL
        (SELECT position FROM holdfast_event_order WHERE seq = e.seq LIMIT 1) o ${keyPage('o.position')}`,
    head: `SELECT o.position, (SELECT id FROM holdfast_event WHERE seq = o.seq) AS id
      FROM holdfast_event_order o WHERE o.aggregate = ? ORDER BY o.position DESC LIMIT 1`,
    positionOf: `SELECT o.position, e.aggregate, e.id FROM holdfast_event e
      LEFT JOIN holdfast_event_order o ON o.seq = e.seq WHERE e.seq = ?`,
  },
  mysql: {
    deleteSnapshots: deleteSnapshots('`key`'),
    erase: eraseOnMysql,
    append: insertOnMysql,
    readFrom: (
      limit,
    ) => `SELECT e.position, ${columns} FROM holdfast_event e FORCE INDEX (by_position)
      WHERE e.aggregate = ? AND e.position >= ? ORDER BY e.position LIMIT ${limit}`,
    readKey: `SELECT e.position, ${columns} FROM holdfast_event e FORCE INDEX (by_revision) ${keyPage('e.position')}`,
    head: `SELECT position, id FROM holdfast_event FORCE INDEX (by_position)
      WHERE aggregate = ? AND position > 0 ORDER BY position DESC LIMIT 1`,
    positionOf: 'SELECT position, aggregate, id FROM holdfast_event WHERE seq = ?',
  },
  sqlite: {
    deleteSnapshots: deleteSnapshots('key'),
    erase: (row, emptied) => ({ text: eraseOnSqlite, values: [...row, JSON.stringify(emptied)] }),
    append: insert,
    readFrom: (limit) => `SELECT seq AS position, key, revision, id, events, at FROM holdfast_event
      WHERE aggregate = ? AND seq >= ? ORDER BY seq LIMIT ${limit}`,
    readKey: `SELECT e.seq AS position, ${columns} FROM holdfast_event e ${keyPage('+e.seq')}`,
    head: 'SELECT seq AS position, id FROM holdfast_event WHERE aggregate = ? ORDER BY seq DESC LIMIT 1',
    positionOf: 'SELECT seq AS position, aggregate, id FROM holdfast_event WHERE seq = ?',
  },
}

const snapshot =
  'FROM holdfast_event_snapshot s WHERE s.aggregate = ? AND s.key = ? AND s.version = ?'

/** A key's snapshot, the commands after it, and the command of an id. One statement, so that they agree. */
export const readStream: string = `SELECT 'snapshot' AS kind, revision AS number, state AS body ${snapshot}
  UNION ALL SELECT * FROM (
    SELECT CASE WHEN ${isErasureSql} THEN 'erasure' ELSE 'command' END AS kind, revision, events FROM holdfast_event e
    WHERE aggregate = ? AND e.key = ? AND revision > coalesce((SELECT revision ${snapshot}), ?)
    ORDER BY revision LIMIT ${pageMax}) AS page
  UNION ALL SELECT 'repeat', seq, '' FROM holdfast_event e WHERE aggregate = ? AND e.key = ? AND id = ?
  ORDER BY number`

export const readLast = `SELECT revision, seq, id FROM holdfast_event e
  WHERE e.aggregate = ? AND e.key = ? ORDER BY revision DESC LIMIT 1`
