/**
 * The columns of the logical tables. They are those of each first physical table, except during a migration, which alters
 * one table after another. Then they are the columns that all tables have.
 */
import { type Column, readCatalog, readCommonColumns, readPrimaryKey } from '../catalog.ts'
import type { Definition } from '../definition.ts'
import type { Shard, Steps } from '../shard.ts'
import type { QueryCatalog } from './names.ts'
import type { Route } from './route.ts'

/** The catalog without the columns that a table of the route lacks in one of these shards. */
export async function readCommonCatalog(
  shards: readonly Shard[],
  definition: Definition,
  { sources }: Route,
  signal: AbortSignal | undefined,
): Promise<QueryCatalog> {
  const first = shards[0] as Shard
  const catalog = await first.read(readQueryCatalog(first, definition), signal)
  const tables = new Map(catalog.tables)
  for (const { table } of sources) {
    const names = definition.tableShards.get(table)?.names ?? [table]
    const perShard = await Promise.all(
      shards.map((shard) => shard.read(readCommonColumns(shard, names), signal)),
    )
    const common = tables
      .get(table)
      ?.filter(({ name }) => perShard.every((all) => all.includes(name)))
    // No common column means that a table is missing, which the database reports best.
    if (common?.length) tables.set(table, common)
  }
  return { ...catalog, tables }
}

export const hasSameColumns = (one: QueryCatalog, other: QueryCatalog): boolean =>
  JSON.stringify([...one.tables]) === JSON.stringify([...other.tables])

export function* readQueryCatalog(shard: Shard, definition: Definition): Steps<QueryCatalog> {
  const { logicalTables, tableShards, broadcast } = definition
  const tables = new Map<string, readonly Column[]>()
  const logicalNames = new Map<string, string>()
  for (const table of [...logicalTables.keys(), ...broadcast]) {
    const first = tableShards.get(table)?.names[0] ?? table
    logicalNames.set(first, table)
    tables.set(table, (yield* readCatalog(shard, new Map([[first, []]]))).get(first) ?? [])
  }
  const primaryKeys = new Map<string, readonly string[]>()
  for (const table of broadcast) primaryKeys.set(table, yield* readPrimaryKey(shard, table))
  const catalog = { tables, primaryKeys, invisible: new Set<string>() }
  if (shard.dialect.name !== 'mysql') return catalog
  const text = `SELECT table_name AS owner, column_name AS name FROM information_schema.columns
    WHERE table_schema = DATABASE() AND table_name IN (?) AND extra LIKE '%INVISIBLE%'`
  const { rows } = yield shard.sql(text, [...logicalNames.keys()])
  for (const { owner, name } of rows)
    catalog.invisible.add(`${logicalNames.get(String(owner))}.${name}`)
  return catalog
}
