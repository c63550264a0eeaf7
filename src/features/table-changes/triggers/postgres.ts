/**
 * The triggers on Postgres. They send no `NOTIFY`, which would make the writers commit one at a time, and forbid
 * `PREPARE TRANSACTION`.
 */

import { revokeDefaultGrantsBlock } from '../../../core/runtime/migrations/default-grants.ts'
import type { Rows } from '../../../core/runtime/migrations/sql-schema.ts'
import { cancelAutovacuum, lockedBlock } from '../../../core/runtime/migrations/sql-statements.ts'
import type { Feed } from '../options.ts'
import { checkInsertPrivilege, prefixOf, quote, type TriggerEngine, tableOf } from './engine.ts'

const literal = (text: string): string => `E'${text.replace(/['\\]/g, '$&$&')}'`

/** The oids of the table and its partitions. `pg_partition_tree` would lock them. */
const treeOf = (table: string): string => `(WITH RECURSIVE tree (relid) AS (SELECT ${table}::oid
    UNION ALL SELECT inhrelid FROM pg_inherits JOIN tree ON inhparent = relid) SELECT relid FROM tree)`

/**
 * A session keeps the function's plan, which fails once the type of a key column has changed. A constant with the table's oid makes
 * Postgres plan it again after each ALTER TABLE. Unlike a name, it does no harm after a rename or a restore.
 */
const withPlanDependency = (value: string): string =>
  `CASE WHEN '0'::regclass IS NOT NULL THEN ${value} END`
const oidConstant = (table: string): string => `quote_literal(${table}::oid) || '::regclass'`

/** Whether the function has the present body, and the table's owner may execute it, which a new partition needs. */
const isCurrent = (table: string): string =>
  `bool_and(strpos(pg_get_functiondef(tgfoid), ${oidConstant(table)}) > 0 AND strpos(pg_get_functiondef(tgfoid), 'pg_subscription_rel') > 0
    AND has_function_privilege((SELECT relowner FROM pg_class WHERE oid = ${table}), tgfoid, 'EXECUTE'))`

/**
 * A subscriber that receives `holdfast_change` gets the publisher's rows, and needs none of its own.
 * OLD is null in an INSERT and NEW in a DELETE, and a key with a null gives no change. A row without keys is a reset, which is
 * all that can be said after a key column was renamed or dropped.
 */
const bodyOf = (
  { id }: Feed,
  keyOf: (row: string) => string,
): string => `DECLARE old_text text; new_text text; BEGIN
  IF current_setting('session_replication_role') = 'replica' THEN
    IF EXISTS (SELECT FROM pg_subscription_rel WHERE srrelid = 'holdfast_change'::regclass) THEN RETURN NULL; END IF;
  END IF;
  IF TG_OP <> 'TRUNCATE' THEN BEGIN
    old_text := ${withPlanDependency(keyOf('OLD'))};
    new_text := ${withPlanDependency(keyOf('NEW'))};
  EXCEPTION WHEN undefined_column THEN NULL;
  END; END IF;
  INSERT INTO holdfast_change (feed, old_key, new_key) VALUES ('${id}', old_text, new_text);
  RETURN NULL;
END`

/**
 * One block that is safe to repeat, because migration tools run it too. In this order, it:
 * 1. returns if both triggers are enabled and their function is current;
 * 2. checks that this user may insert changes and read the key columns;
 * 3. creates the function, and then replaces the placeholder oid in it by the table's (see `withPlanDependency`);
 * 4. fixes the function's search path, since it runs as its owner, and the settings on which the text of a key depends;
 * 5. lets only the table's owner execute it, besides its own;
 * 6. creates and enables the triggers for rows and for TRUNCATE.
 */
function create(feed: Feed): readonly string[] {
  const name = prefixOf(feed)
  const table = tableOf('postgres', feed)
  const oid = `${literal(table)}::regclass`
  const keyOf = (row: string): string =>
    `json_build_array(${feed.columns.map((column) => `${row}.${quote('postgres', column)}::text`).join(', ')})`
  // ALWAYS includes sessions with session_replication_role = replica, such as those of logical replication.
  const trigger = (suffix: string, events: string, each: string): string =>
    `IF NOT EXISTS (SELECT FROM pg_trigger WHERE tgrelid = ${oid} AND tgname = '${name}_${suffix}') THEN
  CREATE TRIGGER ${name}_${suffix} AFTER ${events} ON ${table} FOR EACH ${each} EXECUTE FUNCTION ${name}();
END IF;
ALTER TABLE ${table} ENABLE ALWAYS TRIGGER ${name}_${suffix};`
  return [
    lockedBlock(`IF (SELECT count(DISTINCT tgname) = 2 AND bool_and(tgenabled = 'A') AND ${isCurrent(oid)} FROM pg_trigger
  WHERE starts_with(tgname, '${name}') AND tgrelid IN ${treeOf(oid)}) THEN RETURN; END IF;
${checkInsertPrivilege};
${cancelAutovacuum(table)}PERFORM ${keyOf('followed')} FROM ${table} AS followed WHERE false;
CREATE OR REPLACE FUNCTION ${name}() RETURNS trigger LANGUAGE plpgsql SECURITY DEFINER AS $holdfast_body$
${bodyOf(feed, keyOf)} $holdfast_body$;
EXECUTE replace(pg_get_functiondef(to_regproc('${name}')), ${oidConstant('0')}, ${oidConstant(oid)});
EXECUTE format('ALTER FUNCTION %s() SET search_path = pg_catalog, %s, pg_temp', to_regproc('${name}'),
  (SELECT relnamespace::regnamespace FROM pg_class WHERE oid = 'holdfast_change'::regclass));
IF EXISTS (SELECT FROM pg_attribute WHERE attrelid = ${oid} AND attname IN (${feed.columns.map(literal).join(', ')})
  AND atttypid <> ALL ('{int2,int4,int8,numeric,text,varchar,uuid}'::regtype[])) THEN
  ALTER FUNCTION ${name}() SET DateStyle = ISO SET TimeZone = 'UTC' SET bytea_output = hex SET extra_float_digits = 1;
END IF;
REVOKE ALL ON FUNCTION ${name}() FROM PUBLIC;
EXECUTE format('GRANT EXECUTE ON FUNCTION %s() TO %s', to_regproc('${name}'),
  (SELECT relowner::regrole FROM pg_class WHERE oid = ${oid}));
${revokeDefaultGrantsBlock}
${trigger('row', 'INSERT OR UPDATE OR DELETE', 'ROW')}
${trigger('truncate', 'TRUNCATE', 'STATEMENT')}`),
  ]
}

/** Numbers, dates and times. */
const isNumeric = ({ category }: Rows[number]): boolean => category === 'N' || category === 'D'

function findRefusal(keyColumns: Rows): string | undefined {
  const virtual = keyColumns.find(({ computed }) => Number(computed))
  if (virtual !== undefined)
    return `triggers cannot read the virtual column "${virtual.name}"; make it STORED, or use another key`
  if (Number(keyColumns[0]?.unlogged))
    return 'it is unlogged, so a crash empties it without a trigger; run ALTER TABLE … SET LOGGED'
  return Number(keyColumns[0]?.inherited)
    ? 'other tables inherit from it, and their rows do not fire its triggers; follow each of those, or use declarative partitioning'
    : undefined
}

export const postgresTriggers: TriggerEngine = {
  create,
  drop: async (_, feed) => [`DROP FUNCTION IF EXISTS ${prefixOf(feed)}() CASCADE`],
  privileges: 'start once as the owner of the table, with CREATE on the schema of holdfast_change',
  async inspect({ read }, feed) {
    const table = tableOf('postgres', feed)
    const columns = await read(
      `SELECT attname::text AS name, (relkind = 'r' AND EXISTS (SELECT FROM pg_inherits WHERE inhparent = attrelid))::int AS inherited,
        attrelid::text AS id, (relpersistence = 'u')::int AS unlogged, (attgenerated = 'v')::int AS computed,
        (SELECT typcategory::text FROM pg_type WHERE oid = atttypid) AS category,
        (atttypid IN ('text'::regtype, 'varchar'::regtype) AND (SELECT collisdeterministic FROM pg_collation WHERE oid = attcollation))::int AS exact
      FROM pg_attribute JOIN pg_class ON pg_class.oid = attrelid
      WHERE attrelid = to_regclass(?) AND relkind IN ('r', 'p') AND attnum > 0 AND NOT attisdropped`,
      table,
    )
    if (columns.length === 0) return undefined
    // Disabling a trigger changes its xmin. Each partition has a copy of the row trigger, and a new file after a TRUNCATE.
    const triggers = await read(
      `SELECT tgname::text AS name, tgenabled::text AS state, ${isCurrent('to_regclass(?)')}::int AS fresh,
        md5(string_agg(concat_ws(' ', t.oid, t.xmin, CASE WHEN relispartition THEN relfilenode END), ',' ORDER BY t.oid)) AS version
      FROM pg_trigger t JOIN pg_class c ON c.oid = tgrelid WHERE tgrelid IN ${treeOf('to_regclass(?)')} GROUP BY 1, 2 ORDER BY 1, 2`,
      table,
      table,
      table,
    )
    const keyColumns = columns.filter(({ name }) => feed.columns.includes(String(name)))
    const own = triggers.filter(({ name }) => String(name).startsWith(prefixOf(feed)))
    // `tgenabled` is A for always, and O for all sessions except those of a replica.
    const allAre = (states: string): boolean =>
      new Set(own.map(({ name }) => name)).size === 2 &&
      own.every(({ state }) => states.includes(String(state)))
    return {
      missingColumns: feed.columns.filter((column) => !columns.some(({ name }) => name === column)),
      triggerNames: triggers.map(({ name }) => String(name)),
      refusal: findRefusal(keyColumns),
      tableId: String(columns[0]?.id),
      comparison: {
        foldsNumbers: keyColumns.some(isNumeric),
        foldsText: keyColumns.some((column) => !isNumeric(column) && !Number(column.exact)),
      },
      fingerprint: allAre('AO') ? own.map(({ version }) => version).join() : undefined,
      missedWrites: allAre('A') ? undefined : 'writes with session_replication_role = replica',
      repairs: allAre('A') && own.every(({ fresh }) => Number(fresh)) ? [] : create(feed),
    }
  },
}
