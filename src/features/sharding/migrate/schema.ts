/** What a migration reads of the catalog. It uses no cache, because its own changes are not committed yet. */

import { textOf } from '../../../core/sql/join/runner.ts'
import { quoteNames } from '../database/literals.ts'
import type { Shard } from '../database/shard.ts'
import { digestOf } from '../guard/settings.ts'
import type { ShardSet } from '../map/shard-map.ts'
import { unsupportedSql } from '../sql/refusal.ts'
import { ask } from './connections.ts'
import type { DdlContext } from './ddl/context.ts'
import type { Step } from './journal.ts'

const namesOf = (set: ShardSet) => quoteNames([...set.tables.keys(), ...set.broadcast])

export async function existingTables(set: ShardSet, shard: Shard): Promise<string[]> {
  const text =
    shard.dialect.name === 'mysql'
      ? `SELECT table_name AS name FROM information_schema.tables WHERE table_schema = DATABASE() AND table_name IN (${namesOf(set)})`
      : `SELECT name FROM unnest(ARRAY[${namesOf(set)}]) name WHERE to_regclass(quote_ident(name)) IS NOT NULL`
  return (await ask(shard, text)).map(({ name }) => textOf(name))
}

const postgresObjects = `SELECT kind, name, relname::text AS owner FROM (
    SELECT 'index' AS kind, relname::text AS name, indrelid AS id FROM pg_index JOIN pg_class ON oid = indexrelid
    UNION ALL SELECT 'constraint', conname, conrelid FROM pg_constraint
    UNION ALL SELECT 'partition', relname, pg_partition_root(oid) FROM pg_class WHERE relispartition
    UNION ALL SELECT 'sequence', relname, refobjid FROM pg_class JOIN pg_depend ON objid = oid
      WHERE relkind = 'S' AND classid = 'pg_class'::regclass AND refclassid = classid
    UNION ALL SELECT 'any sequence', relname, oid FROM pg_class WHERE relkind = 'S'
  ) AS objects JOIN pg_class ON oid = id WHERE pg_table_is_visible(oid) AND relnamespace <> 'pg_catalog'::regnamespace`

const mysqlObjects = [
  "SELECT 'index' AS kind, index_name AS name, table_name AS owner FROM information_schema.statistics WHERE table_schema = DATABASE()",
  "SELECT 'constraint' AS kind, constraint_name AS name, table_name AS owner FROM information_schema.table_constraints WHERE table_schema = DATABASE()",
  "SELECT 'trigger' AS kind, trigger_name AS name, event_object_table AS owner FROM information_schema.triggers WHERE event_object_schema = DATABASE()",
]

export async function readDdlContext(set: ShardSet, shard: Shard): Promise<DdlContext> {
  const { dialect } = shard
  const isMysql = dialect.name === 'mysql'
  const schemas = await ask(
    shard,
    `SELECT ${isMysql ? 'DATABASE()' : 'unnest(current_schemas(false))::text'} AS name`,
  )
  if (schemas.length === 0) {
    const empty = await ask(shard, `SELECT 1 WHERE current_setting('search_path') IN ('', '""')`)
    if (empty.length > 0)
      throw unsupportedSql(
        'With an empty search_path, the sharded tables cannot be told from others',
        'Remove the statement that empties it',
      )
  }
  const objects = []
  for (const text of isMysql ? mysqlObjects : [postgresObjects])
    for (const row of await ask(shard, text))
      objects.push({ kind: textOf(row.kind), name: textOf(row.name), table: textOf(row.owner) })
  return { definition: set, dialect, schemas: schemas.map(({ name }) => textOf(name)), objects }
}

const noSuchTable = 1146

async function describeOnMysql(shard: Shard, table: string | undefined): Promise<unknown> {
  if (table === undefined) {
    return [
      await ask(shard, 'SHOW TABLES'),
      await ask(
        shard,
        'SELECT routine_name FROM information_schema.routines WHERE routine_schema = DATABASE() ORDER BY 1',
      ),
    ]
  }
  const triggers = `SELECT trigger_name FROM information_schema.triggers
    WHERE event_object_schema = DATABASE() AND event_object_table = ? AND trigger_name NOT LIKE 'holdfast%' ORDER BY 1`
  const definition = await ask(shard, `SHOW CREATE TABLE ${shard.dialect.quote(table)}`).catch(
    (error: unknown) => {
      if (Object(error).errno !== noSuchTable) throw error
    },
  )
  return [definition, (await shard.run(shard.sql(triggers, table))).rows]
}

/** Changes when a step outside a transaction takes effect, which tells after a crash whether it has. */
export async function fingerprint(shard: Shard, { table, text }: Step): Promise<string> {
  const relations = `WITH own AS (SELECT to_regclass(quote_ident(?)) AS id)
    SELECT indexrelid FROM pg_index, own WHERE indrelid = id ${/^drop/i.test(text) ? '' : 'AND indisvalid'}
    UNION SELECT inhrelid FROM pg_inherits, own WHERE inhparent = id ORDER BY 1`
  const description =
    shard.dialect.name === 'mysql'
      ? await describeOnMysql(shard, table)
      : (await shard.run(shard.sql(relations, table ?? ''))).rows
  return digestOf(JSON.stringify(description).replace(/ AUTO_INCREMENT=\d+/, ''))
}

/** A concurrent build that fails leaves an invalid index, which IF NOT EXISTS would accept. */
export async function dropInvalidIndex(shard: Shard, { index }: Step): Promise<void> {
  if (shard.dialect.name !== 'postgres' || !index) return
  const invalid = shard.sql(
    'SELECT 1 FROM pg_index WHERE indexrelid = to_regclass(quote_ident(?)) AND NOT indisvalid',
    index,
  )
  if ((await shard.run(invalid)).rows.length > 0)
    await ask(shard, `DROP INDEX CONCURRENTLY ${shard.dialect.quote(index)}`)
}
