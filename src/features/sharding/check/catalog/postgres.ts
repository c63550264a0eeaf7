/**
 * Reads the objects of a Postgres database in one statement. Printing an expression locks its table, so only those of sharded and
 * broadcast tables are printed. For views and other tables, the recorded dependencies are enough.
 */
import type { Steps } from '../../database/shard.ts'
import { type SchemaObjects, selectObjects } from './objects.ts'

/** Their functions use no tables of the application, although not all are declared immutable. */
const pureExtensions =
  `btree_gin btree_gist citext cube earthdistance fuzzystrmatch hstore insert_username intarray isn ltree moddatetime
  pg_bigm pg_idkit pg_jieba pg_jsonschema pg_trgm pg_uuidv7 pgcrypto pgx_ulid postgis unaccent uuid-ossp vector zhparser`.split(
    /\s+/,
  )

/** Lower numbers are built in. */
const firstUserOid = 16_384

const fact = (kind: string, fields: string): string =>
  `SELECT json_build_array('${kind}', json_build_object(${fields}))::text AS fact`

/** `placed`: the tables and their partitions. `routine`: the functions that need a look. `typed`: the types within each column. */
const common = (names: string): string => `WITH RECURSIVE
  placed (root, id) AS (SELECT name, to_regclass(quote_ident(name))::oid FROM unnest(ARRAY[${names}]) name
    UNION SELECT root, inhrelid FROM placed JOIN pg_inherits ON inhparent = id),
  relation AS (SELECT c.oid AS id, nspname, relname, relkind, relispartition, (SELECT min(root) FROM placed WHERE id = c.oid) AS root
    FROM pg_class c JOIN pg_namespace n ON n.oid = relnamespace
    WHERE c.oid >= ${firstUserOid} AND relkind IN ('r', 'p', 'f', 'v', 'm', 'S') AND relpersistence <> 't'),
  routine AS (SELECT p.oid AS id, nspname, proname, prosrc, prokind, prolang, proconfig FROM pg_proc p JOIN pg_namespace n ON n.oid = pronamespace
    WHERE p.oid >= ${firstUserOid} AND NOT starts_with(proname, 'holdfast_') AND NOT EXISTS (
      SELECT FROM pg_depend JOIN pg_extension e ON e.oid = refobjid WHERE classid = 'pg_proc'::regclass AND objid = p.oid AND deptype = 'e'
        AND (provolatile = 'i' OR extname IN (${pureExtensions.map((name) => `'${name}'`)})))),
  typed (id, attname, type) AS (SELECT id, attname, atttypid FROM placed JOIN pg_attribute ON attrelid = id WHERE atttypid >= ${firstUserOid}
    UNION SELECT id, attname, greatest(typelem, typbasetype) FROM typed JOIN pg_type t ON t.oid = type)`

const dependsOn = (catalog: string, id: string): string =>
  `pg_depend d WHERE d.classid = '${catalog}'::regclass AND d.objid = ${id} AND d.refobjid >= ${firstUserOid}`

/** Includes the functions behind operators and casts, which the text does not show. */
const calls = (catalog: string, id: string): string =>
  `'calls', (SELECT json_agg(json_build_array(nspname, proname)) FROM pg_proc p JOIN pg_namespace n ON n.oid = pronamespace
    WHERE p.oid = ANY (ARRAY(SELECT CASE d.refclassid WHEN 'pg_proc'::regclass THEN d.refobjid
      WHEN 'pg_operator'::regclass THEN (SELECT oprcode::oid FROM pg_operator WHERE oid = d.refobjid) END FROM ${dependsOn(catalog, id)})))`

const reads = (catalog: string, id: string): string =>
  `'reads', (SELECT json_agg(json_build_array(n.nspname, c.relname)) FROM pg_class c JOIN pg_namespace n ON n.oid = relnamespace
    WHERE (r.root IS NULL OR c.relkind = 'S') AND c.oid <> r.id
      AND c.oid = ANY (ARRAY(SELECT d.refobjid FROM ${dependsOn(catalog, id)} AND d.refclassid = 'pg_class'::regclass)))`

/** The object `o` of `catalog`, which belongs to the relation `r`. */
const attached = (
  catalog: string,
  kind: string,
  name: string,
  body: string,
  id = 'o.oid',
): string =>
  `'kind', ${kind}, 'name', ${name}, 'schema', r.nspname, 'table', r.relname,
   'body', CASE WHEN r.root IS NULL THEN '' ELSE ${body} END, ${calls(catalog, id)}, ${reads(catalog, id)}`

const isRelevant = (catalog: string): string =>
  `(r.root IS NOT NULL OR EXISTS (SELECT FROM ${dependsOn(catalog, 'o.oid')} AND d.refclassid IN ('pg_proc'::regclass, 'pg_operator'::regclass)))`

const selects = [
  `${fact(
    'relation',
    `'schema', nspname, 'name', relname, 'isVisible', pg_table_is_visible(id), 'partitionOf', nullif(root, relname::text),
     'kind', CASE relkind WHEN 'v' THEN 'view' WHEN 'm' THEN 'materialized view' WHEN 'S' THEN 'sequence' ELSE 'table' END,
     'isDenied', CASE WHEN relkind = 'S' THEN NOT has_sequence_privilege(id, 'USAGE, UPDATE')
       WHEN root IS NOT NULL THEN NOT has_table_privilege(id, 'SELECT') OR row_security_active(id) ELSE false END`,
  )} FROM relation`,
  `${fact('column', `'table', root, 'name', attname, 'position', attnum, 'type', format_type(coalesce(nullif(typbasetype, 0), atttypid), atttypmod)`)}
   FROM relation JOIN pg_attribute ON attrelid = id JOIN pg_type t ON t.oid = atttypid WHERE root = relname AND attnum > 0`,
  `${fact(
    'reference',
    `'name', conname, 'position', place, 'child', json_build_array(c.nspname, c.relname), 'column', a.attname,
     'parent', json_build_array(p.nspname, p.relname), 'parentColumn', b.attname`,
  )} FROM pg_constraint JOIN relation c ON c.id = conrelid JOIN relation p ON p.id = confrelid,
     unnest(conkey, confkey) WITH ORDINALITY AS k (own, other, place), pg_attribute a, pg_attribute b
   WHERE contype = 'f' AND conparentid = 0 AND coalesce(c.root, p.root) IS NOT NULL
     AND a.attrelid = c.id AND a.attnum = own AND b.attrelid = p.id AND b.attnum = other`,
  `${fact('code', `${attached('pg_trigger', "'trigger'", 'tgname', "''")}, 'locals', json_build_array(tgoldtable, tgnewtable)`)}
   FROM relation r JOIN pg_trigger o ON tgrelid = r.id WHERE NOT tgisinternal AND tgenabled IN ('O', 'A') AND tgname !~* '^[!~]?holdfast_'`,
  `${fact('code', attached('pg_rewrite', "CASE ev_type WHEN '1' THEN 'view' ELSE 'rule' END", "CASE ev_type WHEN '1' THEN r.relname ELSE rulename END", 'pg_get_ruledef(o.oid)'))}
   FROM relation r JOIN pg_rewrite o ON ev_class = r.id WHERE ev_enabled IN ('O', 'A')`,
  `${fact('code', attached('pg_policy', "'policy'", 'polname', "concat(pg_get_expr(polqual, r.id), ';', pg_get_expr(polwithcheck, r.id))"))}
   FROM relation r JOIN pg_policy o ON polrelid = r.id JOIN pg_class t ON t.oid = r.id WHERE t.relrowsecurity`,
  `${fact('code', attached('pg_attrdef', "CASE attgenerated WHEN '' THEN 'default' ELSE 'generated column' END", 'attname', 'pg_get_expr(adbin, r.id)'))}
   FROM relation r JOIN pg_attrdef o ON adrelid = r.id JOIN pg_attribute ON attrelid = r.id AND attnum = adnum WHERE ${isRelevant('pg_attrdef')}`,
  `${fact('code', `'kind', 'default', 'name', attname, 'schema', r.nspname, 'table', r.relname, 'body', '', 'reads', json_build_array(json_build_array(s.nspname, s.relname))`)}
   FROM relation r JOIN pg_depend ON refclassid = 'pg_class'::regclass AND refobjid = r.id AND classid = 'pg_class'::regclass AND deptype IN ('a', 'i')
   JOIN relation s ON s.id = objid AND s.relkind = 'S' JOIN pg_attribute ON attrelid = r.id AND attnum = refobjsubid
   WHERE r.root IS NOT NULL AND attidentity <> ''`,
  `${fact('code', attached('pg_constraint', "'check'", 'conname', "''"))}
   FROM relation r JOIN pg_constraint o ON conrelid = r.id WHERE contype = 'c' AND ${isRelevant('pg_constraint')}`,
  `${fact('code', attached('pg_class', "'index'", 'o.relname', "''"))}
   FROM relation r JOIN pg_index ON indrelid = r.id JOIN pg_class o ON o.oid = indexrelid
   WHERE r.root IS NOT NULL AND NOT o.relispartition AND (indexprs IS NOT NULL OR indpred IS NOT NULL)`,
  `${fact('code', attached('pg_constraint', "'domain'", 'attname', "''"))}
   FROM relation r JOIN typed USING (id) JOIN pg_constraint o ON contypid = type`,
  `${fact('code', attached('pg_type', "'default'", 'typed.attname', 'typdefault'))}
   FROM relation r JOIN typed USING (id) JOIN pg_type o ON o.oid = type
   JOIN pg_attribute a ON attrelid = r.id AND a.attname = typed.attname AND atttypid = type WHERE typdefault IS NOT NULL AND NOT atthasdef`,
  `${fact(
    'code',
    `'kind', 'function', 'name', proname, 'schema', nspname, 'isVisible', nspname = ANY (current_schemas(false)),
     'body', CASE WHEN prokind = 'a' THEN '' WHEN prosrc = '' THEN pg_get_functiondef(id) ELSE prosrc END,
     'language', CASE WHEN prokind <> 'a' AND lanname NOT IN ('sql', 'plpgsql') THEN lanname END,
     'searchPath', (SELECT regexp_split_to_array(replace(substr(setting, 13), '"', ''), ', *') FROM unnest(proconfig) setting
       WHERE starts_with(setting, 'search_path=')), ${calls('pg_proc', 'id')}`,
  )} FROM routine JOIN pg_language l ON l.oid = prolang`,
]

export const readPostgresObjects = (names: string): Steps<SchemaObjects> =>
  selectObjects('postgres', selects, common(names))
