/**
 * The mover on Postgres. `row_security = off` turns a policy that would hide rows into an error. The replica role skips
 * triggers, rules and foreign keys. Without that privilege, the owner of a table disables its triggers inside the transaction,
 * which no other session sees, and foreign keys stay enforced.
 */

import { ConfigurationError, outcomeOf } from '../../../../core/errors/errors.ts'
import type { Catalog, Tables } from '../../database/catalog.ts'
import type { Row } from '../../database/dialects.ts'
import type { Shard, Steps } from '../../database/shard.ts'
import { query } from '../../database/shard.ts'
import { type Engine, type EngineSchema, isAboutKeyOnly, triggerTraits } from './engine.ts'

const settings = `SET LOCAL row_security = off; SET LOCAL timezone = 'UTC'; SET LOCAL extra_float_digits = 3;
  SET LOCAL datestyle = 'ISO, YMD'; SET LOCAL intervalstyle = postgres; SET LOCAL bytea_output = hex; SET LOCAL jit = off`
const asReplica = 'SET LOCAL session_replication_role = replica'
const otherRole = 'or give moverDatabases a role that has it'

/** `sharded`: the tables. `part`: they and their partitions. */
const relations = (tables: Iterable<string>): string => `WITH RECURSIVE
  sharded (name, id) AS (SELECT name, to_regclass(quote_ident(name))::oid
    FROM unnest(ARRAY[${[...tables].map((name) => `'${name}'`)}]) name),
  part (name, id) AS (TABLE sharded UNION SELECT name, inhrelid FROM part JOIN pg_inherits ON inhparent = id)`

const columnNames = (table: string, numbers: string): string =>
  `(SELECT json_agg(attname ORDER BY at)::text FROM unnest(${numbers}) WITH ORDINALITY listed (number, at)
    JOIN pg_attribute ON attrelid = ${table} AND attnum = number)`

const nameOf = (table: string): string =>
  `coalesce((SELECT '"' || name || '"' FROM part WHERE id = ${table} LIMIT 1), ${table}::regclass::text)`

const foreignKeys = `SELECT ${nameOf('conrelid')} AS child, ${nameOf('confrelid')} AS parent,
    ${columnNames('conrelid', 'conkey')} AS columns, ${columnNames('confrelid', 'confkey')} AS referred, pg_get_constraintdef(oid) AS definition
  FROM pg_constraint WHERE contype = 'f' AND conparentid = 0
    AND (conrelid IN (SELECT id FROM part) OR confrelid IN (SELECT id FROM part))`

const constraints = `SELECT name, contype::text AS kind, condeferrable::int AS late,
    replace(pg_get_constraintdef(oid), ' NOT VALID', '') AS definition, ${columnNames('conrelid', 'conkey')} AS columns
  FROM sharded JOIN pg_constraint ON conrelid = id WHERE contype IN ('p', 'u', 'x', 'c', 'f') AND conparentid = 0`

const otherTraits = `SELECT name || ' UNIQUE ' || substring(pg_get_indexdef(indexrelid) FROM ' USING \\w+ (.*)') AS trait
    FROM sharded JOIN pg_index ON indrelid = id WHERE indisunique
  UNION ALL SELECT name || '.' || attname || ' NOT NULL' FROM sharded JOIN pg_attribute ON attrelid = id
    WHERE attnum > 0 AND attnotnull AND NOT attisdropped
  UNION ALL SELECT name || '.' || attname || ' COLLATE ' || CASE collname WHEN 'default'
      THEN (SELECT replace(lower(datcollate), '-', '') FROM pg_database WHERE datname = current_database())
      ELSE collname::text END
    FROM sharded JOIN pg_attribute ON attrelid = id JOIN pg_collation c ON c.oid = attcollation WHERE NOT attisdropped
  UNION ALL SELECT name || ' ROW LEVEL SECURITY' FROM sharded JOIN pg_class c ON c.oid = id WHERE relrowsecurity
  UNION ALL SELECT concat(name, ' POLICY ', polcmd, ' ', pg_get_expr(polqual, id), ' ', pg_get_expr(polwithcheck, id))
    FROM sharded JOIN pg_policy ON polrelid = id
  UNION ALL SELECT name || '.' || attname || ' DEFAULT' FROM sharded JOIN pg_attribute ON attrelid = id
    WHERE (atthasdef OR attidentity <> '') AND NOT attisdropped
  UNION ALL SELECT 'the encoding ' || current_setting('server_encoding')`

/** Includes enums inside arrays and domains. The order of their labels decides how they sort. */
const enums = `, used (name, type) AS (
    SELECT name || '.' || attname, atttypid FROM sharded JOIN pg_attribute ON attrelid = id WHERE attnum > 0
    UNION SELECT name, greatest(typelem, typbasetype) FROM used JOIN pg_type t ON t.oid = type)
  SELECT name || ' ENUM (' || string_agg(enumlabel, ', ' ORDER BY enumsortorder) || ')' AS trait
  FROM used JOIN pg_enum ON enumtypid = type GROUP BY name`

/** Those of the guard do nothing for the mover. */
const isUserTrigger = "NOT tgisinternal AND NOT starts_with(tgname, 'Holdfast_guard_')"

const triggers = `SELECT name, CASE tgtype & 2 WHEN 0 THEN 'AFTER ' ELSE 'BEFORE ' END || verb AS time
  FROM sharded JOIN pg_trigger ON tgrelid = id AND ${isUserTrigger} AND tgenabled IN ('O', 'A')
  JOIN (VALUES (4, 'INSERT'), (8, 'DELETE'), (16, 'UPDATE')) verbs (flag, verb) ON tgtype & flag > 0`

const obstacles = `SELECT name || ' is a view or a foreign table; expected a table' AS obstacle
    FROM part JOIN pg_class c ON c.oid = id WHERE relkind NOT IN ('r', 'p')
  UNION SELECT id::regclass || ' inherits from ' || name || '; expected declarative partitions'
    FROM part JOIN pg_class c ON c.oid = id WHERE NOT relispartition AND (name, id) NOT IN (TABLE sharded)
  UNION SELECT 'row-level security hides rows of ' || name || ' from the role ' || current_user
      || '; give moverDatabases a role with BYPASSRLS' FROM sharded WHERE row_security_active(id)
  UNION SELECT id::regclass || ' is in the publication ' || pubname
      || ' and has no replica identity, so its rows cannot be deleted; add a primary key, or set REPLICA IDENTITY FULL'
    FROM part JOIN pg_class c ON c.oid = id JOIN pg_namespace n ON n.oid = relnamespace
    JOIN pg_publication_tables ON schemaname = nspname AND tablename = relname JOIN pg_publication USING (pubname)
    WHERE pubdelete AND relkind = 'r' AND relreplident <> 'f' AND pg_get_replica_identity_index(id) IS NULL
  UNION SELECT 'the role ' || current_user || ' lacks the privilege ' || verb || ' on ' || name || '; grant it, ${otherRole}'
    FROM sharded, unnest(ARRAY['SELECT', 'INSERT', 'DELETE']) verb WHERE NOT has_table_privilege(id, verb)`

/** Selects the sequences that a column owns or that its default calls. */
const sequences = `SELECT DISTINCT name AS "table", attname::text AS "column", seqrelid::regclass::text AS name,
    seqincrement::text AS increment, seqmax::text AS max, has_sequence_privilege(seqrelid, 'UPDATE')::int AS allowed,
    has_sequence_privilege(seqrelid, 'USAGE, UPDATE')::int AS usable
  FROM sharded JOIN pg_attribute ON attrelid = id JOIN pg_sequence ON seqincrement > 0 AND seqrelid IN (
    SELECT objid FROM pg_depend WHERE classid = 'pg_class'::regclass AND refobjid = id AND refobjsubid = attnum
    UNION ALL SELECT refobjid FROM pg_attrdef d JOIN pg_depend ON classid = 'pg_attrdef'::regclass AND objid = d.oid
      WHERE adrelid = id AND adnum = attnum)
  WHERE atttypid IN ('int2'::regtype, 'int4'::regtype, 'int8'::regtype)
    AND EXISTS (SELECT FROM pg_index WHERE indrelid = id AND indisunique AND attnum = ANY (indkey))`

/** The triggers and rules on INSERT or DELETE that would run, and those on UPDATE of the `updated` tables. */
const hooks = (
  isReplica: boolean,
  updated: readonly string[] = [],
): string => `SELECT id::regclass::text AS relation, hook, mode::text,
    pg_has_role(relowner, 'USAGE')::int AS owned
  FROM part JOIN pg_class c ON c.oid = id JOIN (
    SELECT tgrelid, 'TRIGGER ' || quote_ident(tgname), tgenabled, tgtype & 12 = 0 FROM pg_trigger WHERE ${isUserTrigger} AND tgtype & 28 > 0
    UNION ALL SELECT ev_class, 'RULE ' || quote_ident(rulename), ev_enabled, ev_type = '2' FROM pg_rewrite WHERE ev_type IN ('2', '3', '4')
  ) found (relation, hook, mode, on_update) ON relation = id
  WHERE mode IN ('A', '${isReplica ? 'R' : 'O'}') AND (NOT on_update OR name = ANY ('{${updated.map((name) => `"${name}"`)}}')) ORDER BY 1, 2`

const describeUnskippable = (rows: readonly Row[]): string[] =>
  rows
    .filter(({ owned }) => !Number(owned))
    .map(
      ({ hook, relation }) =>
        `${hook} on ${relation} would run for moved rows; give moverDatabases the owner of the table, or a role that may set session_replication_role`,
    )

/** Managed services grant this privilege in ways that the catalogue does not show, so try it. */
const mayBeReplica = (shard: Shard): Promise<boolean> =>
  shard.read(query(asReplica)).then(
    () => true,
    (error: unknown) => (outcomeOf(error) === 'invalid' ? false : Promise.reject(error)),
  )

function* largeObjects({ dialect }: Shard, catalog: Catalog): Steps<string[]> {
  const problems: string[] = []
  for (const [table, columns] of catalog) {
    for (const { name } of columns.filter(({ type }) => /^(oid|(.*\.)?lo)$/.test(type))) {
      const rows = yield* query(`SELECT 1 FROM pg_largeobject_metadata
        WHERE oid IN (SELECT ${dialect.quote(name)} FROM "${table}") LIMIT 1`)
      if (rows.length > 0)
        problems.push(`${table}.${name} refers to large objects; store them as bytea`)
    }
  }
  return problems
}

function* readForeignKeys(tables: Tables): Steps<EngineSchema['foreignKeys']> {
  return (yield* query(`${relations(tables.keys())} ${foreignKeys}`)).map((row) => ({
    child: String(row.child),
    parent: String(row.parent),
    columns: JSON.parse(String(row.columns)),
    parentColumns: JSON.parse(String(row.referred)),
    definition: String(row.definition),
  }))
}

function* readSchema(
  shard: Shard,
  tables: Tables,
  catalog: Catalog,
  mayReplica: boolean,
): Steps<EngineSchema> {
  const read = (select: string) => query(`${relations(tables.keys())} ${select}`)
  const declared = yield* read(constraints)
  // The replica role would also skip the checks of deferrable unique constraints.
  const isReplica = mayReplica && !declared.some(({ kind, late }) => kind !== 'f' && Number(late))
  const counters = yield* read(sequences)
  const compared = declared.filter(({ kind, name, definition }) =>
    kind === 'c'
      ? !isAboutKeyOnly(String(definition), String(name), tables, catalog)
      : kind === 'f' || kind === 'x',
  )
  const problems = (yield* read(obstacles)).map(({ obstacle }) => String(obstacle))
  return {
    isReplica,
    firesTriggers: false,
    foreignKeys: yield* readForeignKeys(tables),
    primaryKeys: new Map(
      declared
        .filter(({ kind }) => kind === 'p')
        .map((row) => [String(row.name), JSON.parse(String(row.columns))]),
    ),
    traits: [
      ...compared.map(({ name, definition }) => `${name} ${definition}`),
      ...[...(yield* read(otherTraits)), ...(yield* read(enums))].map(({ trait }) => String(trait)),
      ...triggerTraits(yield* read(triggers)),
    ],
    obstacles: [
      ...problems,
      ...describeUnskippable(yield* read(hooks(isReplica))),
      ...(problems.length > 0 ? [] : yield* largeObjects(shard, catalog)),
    ],
    sequences: counters.map((row) => ({
      name: String(row.name),
      table: String(row.table),
      column: String(row.column),
      increment: BigInt(String(row.increment)),
      max: BigInt(String(row.max)),
      maySet: Number(row.allowed) > 0,
      mayDraw: Number(row.usable) > 0,
    })),
  }
}

const modes: Readonly<Record<string, string>> = { O: '', A: 'ALWAYS', R: 'REPLICA' }

export const postgresEngine: Engine = {
  readSchema: async (shard, tables, catalog) =>
    shard.read(readSchema(shard, tables, catalog, await mayBeReplica(shard))),
  *readGuardedForeignKeys(_shard, tables) {
    yield* query('SET LOCAL jit = off')
    return yield* readForeignKeys(tables)
  },
  *reading(steps) {
    yield* query(settings)
    return yield* steps
  },
  *writing(shard, { isReplica = false, order }, work, updated) {
    yield* query(`${settings}; ${isReplica ? asReplica : 'SET CONSTRAINTS ALL DEFERRED'}`)
    const activeHooks = yield* query(
      `${relations(order)} ${hooks(isReplica, isReplica ? [] : updated)}`,
    )
    if (activeHooks.length === 0) return yield* work(!isReplica)
    const [obstacle] = describeUnskippable(activeHooks)
    if (obstacle !== undefined) throw new ConfigurationError(`in "${shard.name}", ${obstacle}`)
    const alterSql = (verb: (row: Row) => string): string =>
      activeHooks
        .map((row) => `ALTER TABLE ONLY ${row.relation} ${verb(row)} ${row.hook}`)
        .join('; ')
    // This is far below deadlock_timeout, so that a conflict aborts the mover and not the user's transaction.
    yield* query(`SET LOCAL lock_timeout = '100ms'; ${alterSql(() => 'DISABLE')}`)
    const result = yield* work(!isReplica)
    yield* query(
      `SET CONSTRAINTS ALL IMMEDIATE; ${alterSql(({ mode }) => `ENABLE ${modes[String(mode)]}`)}`,
    )
    return result
  },
}
