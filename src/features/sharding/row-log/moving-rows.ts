/**
 * The mover's part of the row log: while a bucket leaves, triggers record the primary key of each row that changes.
 *
 * The mover checks the triggers and marks the id of the move. A fence that sees the mark switches them on for its transaction.
 * Any other fence logs the shard key in `holdfast_shard_change` instead, and the mover compares all rows of that key.
 */

import type { SqlDialect } from '../../../core/ports/transaction.ts'
import { textOf } from '../../../core/sql/join/runner.ts'
import type { Tables } from '../database/catalog.ts'
import type { Dialect } from '../database/dialects.ts'
import { quoteNames, textLiteral } from '../database/literals.ts'
import type { Shard, Steps } from '../database/shard.ts'
import { query } from '../database/shard.ts'
import { events, keySql, type RuleContext, type TriggerEvent } from '../guard/rules.ts'
import {
  digestOf,
  guardSetting,
  guardTag,
  postgresTriggerName,
  readVariable,
} from '../guard/settings.ts'
import { lockInstallationSql, readPostgresTargets } from '../guard/trigger-ddl.ts'
import type { ShardSet } from '../map/shard-map.ts'
import { appendEventOnPostgres, appendEventSql, findRowLog } from './log.ts'
import { type IdColumns, idSql, readIdColumns } from './row-ids.ts'

/** Ends the id of a move whose mover reads the row log. */
export const rowLogMark = '.rows'

/** Follows the verb of each event, so that ids are never read by other columns than they were written with. */
export const idVersion = (ids: IdColumns, table: string): string =>
  digestOf(JSON.stringify([table, ids.get(table)]))

const isOn = (set: ShardSet, dialect: Dialect): string =>
  `${readVariable(dialect, 'moving')} = '${guardTag(set)}'`

/** Returns a trigger's statement for a table, with its semicolon. It is empty if nothing can be logged. */
export type RowLogging = (table: string, event: TriggerEvent) => string

export function* readRowLogging(shard: Shard, { set, map }: RuleContext): Steps<RowLogging> {
  const { dialect } = shard
  const log = yield* findRowLog(shard)
  if (log === undefined) return () => ''
  const ids = yield* readIdColumns(shard, set.tables)
  return (table, event) => {
    const fields = ids.get(table)
    if (fields === undefined) return ''
    const row = event === 'DELETE' ? 'OLD' : 'NEW'
    const appendSql = dialect.name === 'postgres' ? appendEventOnPostgres : appendEventSql
    const append = appendSql(log, {
      scope: textLiteral(dialect, shard.scope),
      shardKey: keySql(dialect, row, set.tables.get(table) ?? [], map.kinds),
      table: `'${table}'`,
      verb: `'${event} ${idVersion(ids, table)}'`,
      oldRow: event === 'INSERT' ? undefined : idSql(dialect, fields, 'OLD'),
      newRow: event === 'DELETE' ? undefined : idSql(dialect, fields, 'NEW'),
    })
    if (dialect.name === 'postgres') return `${append};`
    if (dialect.name === 'mysql') return `IF ${isOn(set, dialect)} THEN ${append}; END IF;`
    return `${append} WHERE ${isOn(set, dialect)};`
  }
}

const postgresTrigger = (set: ShardSet): string => `${postgresTriggerName(set)}_rows`

/** The mover's settings, so that a logged value has one text whatever the writer's session has set. */
export const loggingSettings = `SET search_path = pg_catalog, pg_temp SET timezone = 'UTC' SET extra_float_digits = 3
  SET datestyle = 'ISO, YMD' SET intervalstyle = postgres SET bytea_output = hex`

/**
 * On Postgres the logging has a trigger of its own, which runs as its owner: the writer may have set a role that cannot use the log.
 * @returns the steps that install each missing or outdated one.
 */
export function* planRowLoggingOnPostgres(
  shard: Shard,
  context: RuleContext,
): Steps<[string, Steps<unknown>][]> {
  const { dialect } = shard
  const { set } = context
  const logging = yield* readRowLogging(shard, context)
  const trigger = postgresTrigger(set)
  const targets = yield* readPostgresTargets(shard, set.tables.keys(), trigger)
  return targets.flatMap((target) => {
    const { table, relation } = target
    const branches = events.map((event) => `WHEN '${event}' THEN ${logging(table, event)}`)
    const body = `BEGIN CASE TG_OP ${branches.join('\n')} END CASE; RETURN NULL; END`
    if (logging(table, 'INSERT') === '' || target.body === body) return []
    const name = `holdfast_guard_${guardTag(set)}_${digestOf(relation)}_rows`
    const routine = `${target.schema}.${name}()`
    const install = `${lockInstallationSql(name)};
      CREATE OR REPLACE FUNCTION ${routine} RETURNS trigger LANGUAGE plpgsql SECURITY DEFINER ${loggingSettings}
        AS ${textLiteral(dialect, body)};
      DROP TRIGGER IF EXISTS "${trigger}" ON ${relation};
      CREATE TRIGGER "${trigger}" AFTER ${events.join(' OR ')} ON ${relation}
        FOR EACH ROW WHEN (${isOn(set, dialect)}) EXECUTE FUNCTION ${routine}`
    return [[`rows of ${table}`, query(install)]]
  })
}

const triggerBodies: Readonly<Record<SqlDialect, (set: ShardSet) => string>> = {
  postgres: (set) => `SELECT prosrc AS body FROM pg_trigger JOIN pg_proc p ON p.oid = tgfoid
    WHERE tgname = '${postgresTrigger(set)}' AND tgenabled IN ('O', 'A')
      AND tgrelid IN (SELECT to_regclass(quote_ident(name)) FROM unnest(ARRAY[${quoteNames(set.tables.keys())}]) name)`,
  mysql: (set) => `SELECT action_statement AS body FROM information_schema.triggers
    WHERE event_object_schema = DATABASE() AND trigger_name LIKE 'holdfast_guard_${guardTag(set)}%'`,
  sqlite: (set) =>
    `SELECT sql AS body FROM sqlite_temp_master WHERE type = 'trigger' AND name LIKE 'holdfast_guard_${guardTag(set)}%'`,
}

/** Returns a table whose triggers would not log every change by its present primary key. */
export function* findUnloggedTable(set: ShardSet, shard: Shard): Steps<string | undefined> {
  const ids = yield* readIdColumns(shard, set.tables)
  const rows = yield* query(triggerBodies[shard.dialect.name](set))
  const verbs = new Set(rows.flatMap(({ body }) => textOf(body).match(/'[A-Z]{6} \w{8}'/g) ?? []))
  return [...set.tables.keys()].find((table) =>
    events.some((event) => !verbs.has(`'${event} ${idVersion(ids, table)}'`)),
  )
}

/** Without `recursive_triggers`, REPLACE deletes the row that has a unique value without running its triggers. */
function* mayReplaceUnseen(tables: Tables): Steps<boolean> {
  const rows =
    yield* query(`SELECT 1 FROM pragma_recursive_triggers, sqlite_master m, pragma_index_list(m.name) i
    WHERE NOT recursive_triggers AND m.type = 'table' AND m.name COLLATE NOCASE IN (${quoteNames(tables.keys())})
      AND i."unique" AND i.origin <> 'pk'`)
  return rows.length > 0
}

/** Switches the triggers on for this transaction, if the move uses them. @returns whether it has. */
export function* startRowLogging(set: ShardSet, shard: Shard, moveId: string): Steps<boolean> {
  const { dialect } = shard
  if (set.guard === false || !moveId.endsWith(rowLogMark)) return false
  const setting = guardSetting(dialect, 'moving', guardTag(set))
  if (dialect.name !== 'sqlite') {
    yield* query(`SELECT ${setting}`)
    return true
  }
  // Each connection has its own triggers, which the mover cannot check.
  if ((yield* findUnloggedTable(set, shard)) || (yield* mayReplaceUnseen(set.tables))) return false
  yield* query(`INSERT INTO holdfast_guard VALUES ${setting}`)
  return true
}
