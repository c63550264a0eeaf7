/**
 * What routing and merging need to know of one database, in one statement. Each row is a JSON array, so that the parts of the
 * union need no common types or collations.
 */
import { textOf } from '../../../core/sql/join/runner.ts'
import type { Row, Statement } from '../database/dialects.ts'
import type { Shard } from '../database/shard.ts'
import { sequencesSql } from '../guard/uniqueness.ts'

/**
 * The details of a column are its type, collation and flags. Those of a key are its name, and any parent table and column.
 * `clock` is a table whose defaults may read the time, and the detail of a counter is its increment. `unique-indexes.ts` reads the
 * kinds `unique`, `default` and `before`.
 */
export type Fact = readonly [
  kind:
    | 'column'
    | 'key'
    | 'unique'
    | 'default'
    | 'before'
    | 'clock'
    | 'counter'
    | 'schema'
    | 'mode'
    | 'trigger'
    | 'view'
    | 'aggregate'
    | 'set'
    | 'function',
  name: string,
  column: string,
  position: number,
  ...details: (string | number | boolean | null)[],
]

export interface QueryColumn {
  readonly name: string
  /** In lower case. */
  readonly type: string
  /** As SQL names the type. */
  readonly declaredType: string
  /** Empty if the type has none, and on SQLite. */
  readonly collation: string
  readonly isNullable: boolean
  readonly isGenerated: boolean
}

/** On Postgres, the partitions and inheriting tables of these tables, each with its `root`. */
export const partitionsSql = (names: string): string => `WITH RECURSIVE below (id, root) AS (
    SELECT oid, relname FROM pg_class WHERE relname IN (${names}) AND relhassubclass AND pg_table_is_visible(oid)
    UNION SELECT inhrelid, root FROM below JOIN pg_inherits ON inhparent = id)
  SELECT relname, root FROM below JOIN pg_class ON oid = id WHERE relname <> root`

/**
 * The facts of `unique-indexes.ts`. Printing an expression locks its table, so plain columns and defaults are printed without the table.
 * @param isOurs a condition on `pg_class t`.
 */
function postgresUniqueFacts(fact: (items: string) => string, isOurs: string): string[] {
  const isPredictable = `NOT EXISTS (SELECT FROM regexp_matches(tree::text, ':(?:op)?funcid ([0-9]+)', 'g') m
    JOIN pg_proc p ON p.oid = m[1]::oid WHERE provolatile <> 'i' AND proname NOT IN ('now', 'date', 'timestamp', 'timestamptz'))`
  return [
    `${fact(`'unique', t.relname, i.relname, place, indisprimary,
        CASE WHEN coalesce(oprname, '=') = '=' AND collisdeterministic IS NOT FALSE THEN attname END,
        CASE WHEN own = 0 THEN pg_get_indexdef(indexrelid, place::int, true) ELSE quote_ident(attname) END, NULL,
        'OPERATOR(' || oprnamespace::regnamespace || '.' || oprname || ')', collnamespace::regnamespace || '.' || quote_ident(collname),
        pg_get_expr(indpred, indrelid), NOT indimmediate, to_jsonb(x) -> 'indnullsnotdistinct'`)}
     FROM pg_class t JOIN pg_index x ON indrelid = t.oid JOIN pg_class i ON i.oid = indexrelid
       CROSS JOIN unnest(indkey) WITH ORDINALITY AS k (own, place)
       LEFT JOIN pg_attribute ON attrelid = t.oid AND attnum = own
       LEFT JOIN pg_constraint ON indisexclusion AND conrelid = t.oid AND conindid = indexrelid AND conexclop IS NOT NULL
       LEFT JOIN pg_operator o ON o.oid = conexclop[place]
       LEFT JOIN pg_collation c ON c.oid = indcollation[place - 1] AND c.oid <> coalesce(attcollation, 100)
     WHERE ${isOurs} AND (indisunique OR indisexclusion) AND indisvalid AND place <= indnkeyatts`,
    `${fact(`'default', relname, attname, 0, CASE WHEN attgenerated <> '' THEN pg_get_expr(tree, t.oid)
        WHEN attidentity = '' AND ${isPredictable} THEN pg_get_expr(tree, 0) END`)}
     FROM pg_class t JOIN pg_attribute ON attrelid = t.oid JOIN pg_type y ON y.oid = atttypid
       LEFT JOIN pg_attrdef ON adrelid = t.oid AND adnum = attnum, LATERAL (SELECT coalesce(adbin, typdefaultbin) AS tree) d
     WHERE ${isOurs} AND (tree IS NOT NULL OR attidentity <> '')`,
    `${fact(`'before', relname, '', 0, prosrc`)} FROM pg_class t JOIN pg_trigger ON tgrelid = t.oid JOIN pg_proc p ON p.oid = tgfoid
     WHERE ${isOurs} AND tgtype & 3 = 3 AND tgenabled <> 'D' AND tgname NOT LIKE 'holdfast%'`,
  ]
}

/** Only MySQL runs the comments with a version, and only MariaDB those with an M. */
function mysqlUniqueFacts(fact: (items: string) => string, names: string): string[] {
  const isOurs = `table_schema = DATABASE() AND table_name IN (${names})`
  return [
    `${fact(`'unique', table_name, CONCAT(/*!80019 table_name, '.', */ index_name), seq_in_index, index_name = 'PRIMARY',
        column_name, COALESCE(/*!80013 expression, */ NULL), sub_part`)}
     FROM information_schema.statistics WHERE ${isOurs} AND non_unique = 0`,
    `${fact(`'default', table_name, column_name, 0, COALESCE(NULLIF(generation_expression, ''), column_default),
        extra LIKE '%GENERATED%', /*M! 1 + */ 0`)} FROM information_schema.columns
     WHERE ${isOurs} AND (generation_expression <> '' OR column_default IS NOT NULL OR extra LIKE '%auto_increment%')`,
    `${fact(`'before', event_object_table, '', 0, action_statement`)} FROM information_schema.triggers
     WHERE event_object_schema = DATABASE() AND event_object_table IN (${names}) AND action_timing = 'BEFORE' AND trigger_name NOT LIKE 'holdfast%'`,
  ]
}

function postgresFacts(names: string): string[] {
  const isOurs = `t.relname IN (${names}) AND pg_table_is_visible(t.oid)`
  // Lower numbers are built in.
  const isUsers = (catalog: string) => `t.oid >= 16384 AND NOT EXISTS (
    SELECT FROM pg_depend WHERE classid = '${catalog}'::regclass AND objid = t.oid AND deptype = 'e')`
  const fact = (items: string) => `SELECT json_build_array(${items})::text AS fact`
  return [
    `${fact(`'column', relname, attname, attnum, format_type(atttypid, atttypmod), collname, NOT attnotnull, attgenerated <> '', false`)}
     FROM pg_class t JOIN pg_attribute ON attrelid = t.oid LEFT JOIN pg_collation c ON c.oid = attcollation
     WHERE ${isOurs} AND attnum > 0 AND NOT attisdropped`,
    `${fact(`'key', relname, attname, place, CASE WHEN indisprimary THEN 'PRIMARY' ELSE indexrelid::text END`)}
     FROM pg_class t JOIN pg_index ON indrelid = t.oid, unnest(indkey) WITH ORDINALITY AS k (own, place), pg_attribute
     WHERE ${isOurs} AND indisunique AND indisvalid AND indpred IS NULL AND indexprs IS NULL AND place <= indnkeyatts
       AND attrelid = t.oid AND attnum = own`,
    `${fact(`'key', t.relname, a.attname, place, conname, p.relname, b.attname`)}
     FROM pg_class t JOIN pg_constraint ON conrelid = t.oid JOIN pg_class p ON p.oid = confrelid,
       unnest(conkey, confkey) WITH ORDINALITY AS k (own, other, place), pg_attribute a, pg_attribute b
     WHERE ${isOurs} AND convalidated AND pg_table_is_visible(p.oid)
       AND a.attrelid = t.oid AND a.attnum = own AND b.attrelid = p.oid AND b.attnum = other`,
    ...postgresUniqueFacts(fact, isOurs),
    `${fact(`'clock', relname`)} FROM pg_class t JOIN pg_attribute ON attrelid = t.oid
     WHERE ${isOurs} AND atthasdef AND format_type(atttypid, NULL) ~ '^(time|date)'`,
    `${fact(`'counter', name, attname, 0, seqincrement::text`)} FROM ${sequencesSql(names)}`,
    `${fact(`'schema', nspname`)} FROM pg_namespace WHERE oid IN (SELECT relnamespace FROM pg_class t WHERE ${isOurs})`,
    `${fact(`'view', relname`)} FROM pg_class t WHERE relkind IN ('v', 'm') AND ${isUsers('pg_class')}`,
    `${fact(`'view', relname`)} FROM (${partitionsSql(names)}) AS partitions`,
    `${fact(`CASE WHEN proretset THEN 'set' ELSE 'aggregate' END, lower(proname)`)}
     FROM pg_proc WHERE prokind = 'a' OR proretset GROUP BY proretset, proname`,
    `${fact(`'function', lower(proname)`)} FROM pg_proc t WHERE provolatile <> 'i' AND ${isUsers('pg_proc')}`,
  ]
}

function mysqlFacts(names: string): string[] {
  const isOurs = `table_schema = DATABASE() AND table_name IN (${names})`
  const fact = (items: string) =>
    `SELECT CONVERT(JSON_ARRAY(${items}) USING utf8mb4) COLLATE utf8mb4_bin AS fact`
  return [
    `${fact(`'column', table_name, column_name, ordinal_position, column_type, collation_name, is_nullable = 'YES', generation_expression <> '', extra LIKE '%INVISIBLE%'`)}
     FROM information_schema.columns WHERE ${isOurs}`,
    `${fact(`'key', table_name, column_name, seq_in_index, index_name`)}
     FROM information_schema.statistics WHERE ${isOurs} AND non_unique = 0`,
    `${fact(`'key', table_name, column_name, ordinal_position, constraint_name, referenced_table_name, referenced_column_name`)}
     FROM information_schema.key_column_usage WHERE ${isOurs} AND referenced_table_schema = DATABASE()`,
    ...mysqlUniqueFacts(fact, names),
    `${fact(`'clock', table_name`)} FROM information_schema.columns
     WHERE ${isOurs} AND (LOWER(column_default) LIKE '%timestamp%' OR column_default LIKE '%now(%' OR extra LIKE '%on update%')`,
    `${fact(`'counter', table_name, column_name, 0, @@auto_increment_increment`)}
     FROM information_schema.columns WHERE ${isOurs} AND extra LIKE '%auto_increment%'`,
    fact(`'schema', DATABASE()`),
    ...['ANSI_QUOTES', 'NO_BACKSLASH_ESCAPES'].map(
      (mode) => `${fact(`'mode', '${mode}'`)} FROM DUAL WHERE @@sql_mode LIKE '%${mode}%'`,
    ),
    `${fact(`'trigger', event_object_table`)} FROM information_schema.triggers
     WHERE event_object_schema = DATABASE() AND event_manipulation = 'INSERT' AND trigger_name NOT LIKE 'holdfast%'`,
    `${fact(`'view', table_name`)} FROM information_schema.views WHERE table_schema = DATABASE()`,
    `${fact(`'function', lower(routine_name)`)} FROM information_schema.routines
     WHERE routine_schema = DATABASE() AND routine_type = 'FUNCTION'`,
  ]
}

function sqliteFacts(names: string): string[] {
  const from = (pragma: string) => `FROM json_each(json_array(${names})) t, ${pragma}(t.value) c`
  return [
    `SELECT json_array('column', t.value, c.name, cid, c.type, '', NOT "notnull", hidden, 0) AS fact ${from('pragma_table_xinfo')}`,
    `SELECT json_array('key', t.value, c.name, pk, 'PRIMARY') ${from('pragma_table_info')} WHERE pk > 0`,
    `SELECT json_array('key', t.value, "from", seq, c.id, "table",
       coalesce("to", (SELECT name FROM pragma_table_info(c."table") WHERE pk = c.seq + 1)))
     ${from('pragma_foreign_key_list')} WHERE (SELECT foreign_keys FROM pragma_foreign_keys)`,
    `SELECT DISTINCT json_array('aggregate', lower(name)) FROM pragma_function_list WHERE type <> 's'`,
  ]
}

/** No catalog of MySQL or MariaDB lists them. */
export const mysqlAggregates: readonly string[] =
  `avg bit_and bit_or bit_xor count group_concat grouping json_arrayagg json_objectagg max min st_collect
   std stddev stddev_pop stddev_samp sum var_pop var_samp variance`.split(/\s+/)

/** @param tables their names have only word characters. */
export function selectFacts({ dialect }: Shard, tables: readonly string[]): Statement {
  const parts = { postgres: postgresFacts, mysql: mysqlFacts, sqlite: sqliteFacts }[dialect.name]
  return { text: parts(tables.map((name) => `'${name}'`).join()).join(' UNION ALL '), values: [] }
}

/** A JSON array of facts, which is equal for equal catalogs. */
export const factsText = (rows: readonly Row[]): string =>
  `[${rows.map(({ fact }) => textOf(fact)).sort()}]`
