/**
 * The triggers that record broadcasts on Postgres. They name no column, so they survive any `ALTER TABLE`.
 *
 * `WHEN` is evaluated as the row is written, so there `pg_trigger_depth()` tells the user's statement from cascades and triggers.
 *
 * Each trigger has a role. The first six are on broadcast tables, and the last is on sharded tables:
 *
 *     statement   logs a marker at the start of the user's statement, or the TRUNCATE
 *     row         logs a row of the user's statement
 *     nested      logs a row that a trigger or cascade has written
 *     save        in a copy, keeps NEW before the user's BEFORE triggers run
 *     restore     puts it back after them, because the row already has the values that they gave it in the source
 *     skip        in a copy, drops a row that a trigger inserts
 *     refuse      in the source, rejects a direct UPDATE or DELETE, which would reach no other database
 *
 * All are idle unless the variables of `guard/settings.ts` say that a broadcast is being written. `events.ts` reads the log.
 */

import { quoteNames, textLiteral } from '../../database/literals.ts'
import type { Shard, Steps } from '../../database/shard.ts'
import { query } from '../../database/shard.ts'
import { reportOf } from '../../guard/errors.ts'
import { guardTag, isLogMode, readVariable } from '../../guard/settings.ts'
import { lockInstallationSql } from '../../guard/trigger-ddl.ts'
import type { ShardSet } from '../../map/shard-map.ts'
import { appendEventOnPostgres, findRowLog } from '../../row-log/log.ts'
import { loggingSettings } from '../../row-log/moving-rows.ts'
import { markers } from './events.ts'

interface Trigger {
  readonly name: string
  readonly time: string
  readonly each: 'ROW' | 'STATEMENT'
  readonly when: string
  /** The first argument of its function. */
  readonly role: string
}

const writes = 'INSERT OR UPDATE OR DELETE'
const isDirect = 'pg_trigger_depth() = 0'

/**
 * Triggers fire in the order of their names. `!` sorts before letters and `~` after them, so `save` and `restore` enclose the
 * user's BEFORE triggers. The capital H puts the logging triggers before "RI_…", the triggers that run cascades.
 */
function triggersOf(set: ShardSet, { dialect }: Shard, table: string): Trigger[] {
  const name = `Holdfast_guard_log_${guardTag(set)}`
  const trigger = (role: string, time: string, each: Trigger['each'], when: string): Trigger => {
    const prefix = { save: '!', restore: '~' }[role] ?? ''
    return { name: `${prefix}${name}_${role}`, time, each, when, role }
  }
  if (set.tables.has(table)) {
    const when = `${isLogMode(set, dialect, ['source'])} AND ${isDirect}`
    return [trigger('refuse', 'BEFORE UPDATE OR DELETE', 'STATEMENT', when)]
  }
  const isLogged = isLogMode(set, dialect, ['source', 'alone', 'copy', 'repair'])
  const isCopy = isLogMode(set, dialect, ['copy', 'repair'])
  const keepsImage = `(${isCopy} OR ${readVariable(dialect, 'log')} = 'snapshot') AND ${isDirect}`
  return [
    trigger(
      'statement',
      `BEFORE ${writes} OR TRUNCATE`,
      'STATEMENT',
      `${isLogged} AND ${isDirect}`,
    ),
    trigger('row', `AFTER ${writes}`, 'ROW', `${isLogged} AND ${isDirect}`),
    trigger('nested', `AFTER ${writes}`, 'ROW', `${isLogged} AND NOT ${isDirect}`),
    trigger('save', 'BEFORE INSERT OR UPDATE', 'ROW', keepsImage),
    trigger('restore', 'BEFORE INSERT OR UPDATE', 'ROW', keepsImage),
    // The row would draw an id from the copy's sequence, which lags. The copy gets the source's row afterwards.
    trigger('skip', 'BEFORE INSERT', 'ROW', `${isCopy} AND NOT ${isDirect}`),
  ]
}

/** These also fire under `session_replication_role = replica`. */
const loggingRoles = ['statement', 'row', 'nested']

/** It runs as its owner, because a role of the application may lack privileges on the log. */
const loggingOptions = `SECURITY DEFINER ${loggingSettings}`

function loggingBody({ dialect }: Shard, log: string): string {
  const event = {
    scope: readVariable(dialect, 'scope'),
    shardKey: "''",
    table: 'TG_ARGV[1]',
    version: `${readVariable(dialect, 'version')}::int`,
  }
  const marker = appendEventOnPostgres(log, {
    ...event,
    verb: `CASE WHEN TG_OP = 'TRUNCATE' THEN '' ELSE '${markers.before}' END || TG_OP`,
  })
  const row = appendEventOnPostgres(log, {
    ...event,
    verb: `CASE WHEN TG_ARGV[0] = 'nested' THEN '${markers.nested}' ELSE '' END || TG_OP`,
    oldRow: 'before',
    newRow: 'after',
  })
  return `DECLARE header text; before text; after text; BEGIN
    IF TG_LEVEL = 'STATEMENT' THEN ${marker}; RETURN NULL; END IF;
    header := json_build_object('isUnchecked', current_setting('session_replication_role') = 'replica', 'columns',
      ARRAY(SELECT attname FROM pg_attribute WHERE attrelid = TG_RELID AND attnum > 0 AND NOT attisdropped ORDER BY attnum))::text || chr(10);
    IF TG_OP <> 'INSERT' THEN before := header || textin(record_out(OLD)); END IF;
    IF TG_OP <> 'DELETE' THEN after := header || textin(record_out(NEW)); END IF;
    ${row}; RETURN NULL; END`
}

const copyingOptions = "SET extra_float_digits = 3 SET datestyle = 'ISO, YMD'"

const copyingBody = `BEGIN
  IF TG_ARGV[0] = 'refuse' THEN
    RAISE check_violation USING MESSAGE = '${reportOf('an update or deletion by broadcast()', '')}' || TG_ARGV[1];
  ELSIF TG_ARGV[0] = 'skip' THEN RETURN NULL;
  ELSIF TG_ARGV[0] = 'save' THEN PERFORM set_config('holdfast.guard_image', textin(record_out(NEW)), true);
  ELSIF current_setting('holdfast.guard_image') <> textin(record_out(NEW)) THEN
    EXECUTE format('SELECT * FROM CAST($1 AS %s)', TG_RELID::regclass) INTO NEW USING current_setting('holdfast.guard_image');
  END IF; RETURN NEW; END`

/** Returns the steps that install what is missing, by table, or `undefined` if the database cannot have a log. */
export function* planOnPostgres(
  set: ShardSet,
  shard: Shard,
  tables: readonly string[],
): Steps<Map<string, Steps<unknown>> | undefined> {
  const { dialect } = shard
  const log = yield* findRowLog(shard)
  if (log === undefined) return undefined
  const routine = (kind: string): string =>
    `${log.slice(0, log.lastIndexOf('.'))}.holdfast_guard_${kind}_${guardTag(set)}`
  const rows = yield* query(`SELECT name, c.oid::regclass::text AS relation,
      ARRAY(SELECT tgname || ' ' || tgenabled::text FROM pg_trigger WHERE tgrelid = c.oid) AS triggers,
      to_regproc(${textLiteral(dialect, routine('log'))}) IS NOT NULL AS has_routines
    FROM unnest(ARRAY[${quoteNames(tables)}]) name JOIN pg_class c ON c.oid = to_regclass(quote_ident(name))`)
  const plan = new Map<string, Steps<unknown>>()
  for (const { name: table, relation, triggers, has_routines: hasRoutines } of rows) {
    const wanted = triggersOf(set, shard, String(table))
    const isLogging = ({ role }: Trigger): boolean => loggingRoles.includes(role)
    // `tgenabled` is A after ENABLE ALWAYS, and O for an ordinary enabled trigger.
    const isPresent = (one: Trigger): boolean =>
      String(triggers).includes(`${one.name} ${isLogging(one) ? 'A' : 'O'}`)
    if (wanted.every(isPresent)) continue
    const define = (kind: string, options: string, body: string): string =>
      `CREATE OR REPLACE FUNCTION ${routine(kind)}() RETURNS trigger LANGUAGE plpgsql ${options} AS ${textLiteral(dialect, body)}`
    const routines = [
      define('log', loggingOptions, loggingBody(shard, log)),
      `REVOKE ALL ON FUNCTION ${routine('log')}() FROM PUBLIC`,
      define('copy', copyingOptions, copyingBody),
    ]
    const attachments = wanted.flatMap((one) => [
      `DROP TRIGGER IF EXISTS "${one.name}" ON ${relation}`,
      `CREATE TRIGGER "${one.name}" ${one.time} ON ${relation} FOR EACH ${one.each} WHEN (${one.when})
        EXECUTE FUNCTION ${routine(isLogging(one) ? 'log' : 'copy')}('${one.role}', '${table}')`,
      ...(isLogging(one) ? [`ALTER TABLE ${relation} ENABLE ALWAYS TRIGGER "${one.name}"`] : []),
    ])
    const statements = [
      lockInstallationSql(`holdfast_guard_log_${guardTag(set)}`),
      ...(hasRoutines ? [] : routines),
      ...attachments,
    ]
    plan.set(String(table), query(statements.join(';\n')))
  }
  return plan
}

/** Changes with the columns, keys and triggers of these tables, and with the foreign keys that refer to them. */
export const postgresFingerprint = (tables: readonly string[]): string =>
  `(SELECT md5(string_agg(concat_ws(' ', relation,
      (SELECT string_agg(concat_ws(' ', attname, atttypid, atttypmod, attgenerated), ',' ORDER BY attnum)
        FROM pg_attribute WHERE attrelid = relation AND attnum > 0),
      (SELECT indkey::text FROM pg_index WHERE indrelid = relation AND indisprimary),
      (SELECT string_agg(oid || tgenabled::text, ',' ORDER BY oid) FROM pg_trigger WHERE tgrelid = relation)), ',' ORDER BY relation))
    FROM (SELECT to_regclass(quote_ident(name))::oid AS relation FROM unnest(ARRAY[${quoteNames(tables)}]) name) listed)`
