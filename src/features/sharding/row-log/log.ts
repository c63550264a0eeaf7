/**
 * The row log, `holdfast_shard_row`. Triggers append an event for each row that they see, in the writer's transaction, so a
 * rollback or a savepoint removes the event with the change.
 *
 * Broadcasts log whole rows under the empty shard key. The mover logs primary keys under the key of each row.
 *
 * The table comes with an optional migration, so a database may lack it: ask `findRowLog` first.
 */

import type { SqlDialect } from '../../../core/ports/transaction.ts'
import { textOf } from '../../../core/sql/join/runner.ts'
import type { Row, Statement } from '../database/dialects.ts'
import { deleteById } from '../database/ownership.ts'
import type { Shard, Steps } from '../database/shard.ts'

const table = 'holdfast_shard_row'

/** No shard key is empty. */
export const broadcastKey = ''

export interface RowEvent {
  /** Grows within a transaction, but transactions may commit in another order. SQLite reuses the ids of deleted events. */
  readonly id: string
  readonly shardKey: string
  readonly table: string
  readonly verb: string
  readonly oldRow: string | undefined
  readonly newRow: string | undefined
  /** The version of the broadcast tables that the event belongs to, or 0. */
  readonly version: number
}

/** An SQL expression for each column of an event. */
export interface EventSql {
  readonly scope: string
  readonly shardKey: string
  readonly table: string
  readonly verb: string
  readonly oldRow?: string | undefined
  readonly newRow?: string | undefined
  readonly version?: string | undefined
}

const privileges = ['SELECT', 'INSERT', 'DELETE']

const findSql: Readonly<Record<SqlDialect, string>> = {
  postgres: `SELECT format('%s.%I', relnamespace::regnamespace, relname) AS name FROM pg_class
    WHERE oid = to_regclass('${table}') AND ${privileges.map((one) => `has_table_privilege(oid, '${one}')`).join(' AND ')}`,
  // The catalog shows only what the user has a privilege on. It does not list DELETE, which applies to no column.
  mysql: `SELECT table_name AS name FROM information_schema.columns WHERE table_schema = DATABASE() AND table_name = '${table}'
    AND column_name = 'id' AND privileges LIKE '%select%' AND privileges LIKE '%insert%'`,
  sqlite: `SELECT name FROM sqlite_master WHERE type = 'table' AND name = '${table}'`,
}

/** Returns the name by which a trigger finds the log, or `undefined` if the database lacks it or this user may not use it. */
export function* findRowLog({ sql, dialect }: Shard): Steps<string | undefined> {
  const [row] = (yield sql(findSql[dialect.name])).rows
  return row && textOf(row.name)
}

/**
 * The statement with which a trigger appends an event, without a semicolon. On SQLite, a `WHERE` may follow it.
 * @param log the result of `findRowLog`.
 */
export function appendEventSql(log: string, event: EventSql): string {
  const { scope, shardKey, verb, oldRow = 'NULL', newRow = 'NULL', version = '0' } = event
  return `INSERT INTO ${log} (scope, shard_key, table_name, verb, old_row, new_row, version)
    SELECT ${scope}, ${shardKey}, ${event.table}, ${verb}, ${oldRow}, ${newRow}, ${version}`
}

/**
 * The same as a PL/pgSQL block. The event's id would become the session's `lastval()`, which is the value of the sequence that it
 * drew from last. So the block ends by drawing from a spare sequence, and setting that to the earlier value.
 */
export function appendEventOnPostgres(log: string, event: EventSql): string {
  const spare = `'${log.replaceAll("'", "''")}_lastval'`
  return `DECLARE last_drawn bigint; BEGIN
    BEGIN last_drawn := lastval(); EXCEPTION WHEN object_not_in_prerequisite_state OR insufficient_privilege THEN NULL; END;
    ${appendEventSql(log, event)};
    PERFORM nextval(${spare}), setval(${spare}, last_drawn) WHERE last_drawn IS NOT NULL;
  END`
}

export interface EventFilter {
  /** A further condition on the log's columns, without placeholders. */
  readonly where?: string | undefined
  readonly limit?: number | undefined
}

/** The select list for `toEvent`. */
export const eventColumns =
  'CAST(id AS CHAR(20)) AS event_id, shard_key, table_name, verb, old_row, new_row, version'

export const toEvent = (row: Row): RowEvent => ({
  id: textOf(row.event_id).trim(),
  shardKey: textOf(row.shard_key),
  table: textOf(row.table_name),
  verb: textOf(row.verb),
  oldRow: row.old_row === null ? undefined : textOf(row.old_row),
  newRow: row.new_row === null ? undefined : textOf(row.new_row),
  version: Number(row.version),
})

/** Reads the events of one shard key, oldest first. */
export function* readEvents(
  { sql, scope }: Shard,
  shardKey: string,
  { where = '1 = 1', limit }: EventFilter = {},
): Steps<RowEvent[]> {
  const text = `SELECT ${eventColumns} FROM ${table}
    WHERE scope = ? AND shard_key = ? AND ${where} ORDER BY id${limit === undefined ? '' : ` LIMIT ${limit}`}`
  return (yield sql(text, scope, shardKey)).rows.map(toEvent)
}

export const deleteEvents = (shard: Shard, ids: readonly unknown[]): Statement =>
  deleteById(shard, table, ids)
