/**
 * The tables of other features that join a transaction on a shard. Their rows do not name a shard key.
 */

import { ConfigurationError } from '../../../../core/errors/errors.ts'
import { allExistSql } from '../../../../core/runtime/migrations/sql-schema.ts'
import { revokeDefaultGrantsSql } from '../../../../core/runtime/migrations/sql-statements.ts'
import { hasTable } from '../../../../core/runtime/migrations/sql-target.ts'
import { textOf } from '../../../../core/sql/join/runner.ts'
import type { Field } from '../../database/literals.ts'
import type { Shard, Steps } from '../../database/shard.ts'
import { query } from '../../database/shard.ts'
import type { ShardSet } from '../../map/shard-map.ts'

const featureTables = [
  'holdfast_effects',
  'holdfast_inbox',
  'holdfast_answer',
  'holdfast_outbox',
] as const
export type FeatureTable = (typeof featureTables)[number]

/** Nothing tells which shard key these rows belong to, so they cannot move. */
const strandedTables = {
  holdfast_sequence: 'gapless sequences would begin again',
  holdfast_fence: 'fences would accept old tokens',
  holdfast_audit_head: 'audit logs would begin again',
}

/** @throws {ConfigurationError} */
export async function requireNoStrandedRows({ accept }: ShardSet, source: Shard): Promise<void> {
  const database = { dialect: source.dialect.name, schema: source.database.schema, run: source.run }
  for (const [table, harm] of Object.entries(strandedTables)) {
    const id = `unmoved-rows:${table}`
    if (accept?.includes(id) || !(await hasTable(database, table))) continue
    const { rows } = await source.run(source.sql(`SELECT 1 AS yes FROM ${table} LIMIT 1`))
    if (rows.length === 0) continue
    throw new ConfigurationError(
      `the rows of ${table} in "${source.name}" do not move, so in shard(key).transaction() of a moved key, ${harm}. Use them through an atomic pool, which keeps them in the default database, and then set accept: ['${id}']`,
    )
  }
}

/** These types decide only the literals of MySQL, where names and ids are bytes. */
export const bytes = (name: string): Field => ({ name, type: 'varbinary' })
export const text = (name: string): Field => ({ name, type: 'text' })
export const integer = (name: string): Field => ({ name, type: 'bigint' })

/** With the schema of Holdfast's tables, if the database has one. */
export const qualifyTable = (shard: Shard, table: FeatureTable): string => shard.sql(table).text

export async function listPresentTables(shard: Shard): Promise<FeatureTable[]> {
  const flags = featureTables.map(
    (name, at) =>
      `CASE WHEN ${allExistSql(shard.dialect.name, [{ kind: 'table', name }])} THEN 1 ELSE 0 END AS has_${at}`,
  )
  const [row = {}] = (await shard.run(shard.sql(`SELECT ${flags}`))).rows
  return featureTables.filter((_, at) => Number(row[`has_${at}`]) === 1)
}

/** The statements that create the table as the source has it. Those of Postgres leave out the outbox's storage options. */
function* readDefinition(source: Shard, target: Shard, table: FeatureTable): Steps<string[]> {
  const from = qualifyTable(source, table)
  const to = qualifyTable(target, table)
  if (source.dialect.name === 'mysql')
    return (yield* query(`SHOW CREATE TABLE ${table}`)).map((row) => textOf(row['Create Table']))
  if (source.dialect.name === 'sqlite') {
    const rows = yield* query(
      `SELECT sql FROM sqlite_master WHERE tbl_name = '${table}' AND sql IS NOT NULL ORDER BY rowid`,
    )
    return rows.map(({ sql }) => String(sql))
  }
  const parts =
    yield* query(`(SELECT concat(quote_ident(attname), ' ', CASE WHEN atthasdef THEN 'bigserial' ELSE format_type(atttypid, atttypmod) END,
      (SELECT ' COLLATE "C"' FROM pg_collation c WHERE c.oid = attcollation AND collname = 'C'), CASE WHEN attnotnull THEN ' NOT NULL' END) AS part
    FROM pg_attribute WHERE attrelid = '${from}'::regclass AND attnum > 0 AND NOT attisdropped ORDER BY attnum)
    UNION ALL SELECT pg_get_constraintdef(oid) FROM pg_constraint WHERE conrelid = '${from}'::regclass AND contype = 'p'`)
  const indexes =
    yield* query(`SELECT relname::text AS name, substring(pg_get_indexdef(indexrelid) FROM ' USING .*') AS rest
    FROM pg_index JOIN pg_class c ON c.oid = indexrelid WHERE indrelid = '${from}'::regclass AND NOT indisunique`)
  return [
    `CREATE TABLE ${to} (${parts.map(({ part }) => part)})`,
    ...indexes.map(
      ({ name, rest }) => `CREATE INDEX ${source.dialect.quote(String(name))} ON ${to}${rest}`,
    ),
    target.sql(revokeDefaultGrantsSql).text,
  ]
}

/** @param target through the application's own role, which must own what is created. @throws {ConfigurationError} */
export async function createMissing(
  source: Shard,
  target: Shard,
  tables: readonly FeatureTable[],
): Promise<void> {
  const present = await listPresentTables(target)
  for (const table of tables.filter((name) => !present.includes(name))) {
    if (target.database.migrate === false) {
      throw new ConfigurationError(
        `"${source.name}" has the table ${table}, and "${target.name}" has not; run "npx holdfast migrate" for it`,
      )
    }
    const statements = await source.read(readDefinition(source, target, table))
    function* create(): Steps<void> {
      for (const statement of statements) yield* query(statement)
    }
    await target.write(create())
  }
}
