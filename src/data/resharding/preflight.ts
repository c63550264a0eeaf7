/**
 * Preflight of a resharding: finds what would lose or damage rows, before any row moves.
 */
import { ConfigurationError } from '../../errors.ts'
import { type Catalog, readCatalog, readKeyKinds, readKeys } from '../sharding/catalog.ts'
import { enrol, ensureShardTables, findHoldings, readHoldings } from '../sharding/ownership.ts'
import type { Shard } from '../sharding/shard.ts'
import { misplaced, type ShardMap, type ShardSet, shardNamed } from '../sharding/shard-map.ts'

const referrersOf = {
  postgres: `SELECT relname AS name FROM pg_constraint JOIN pg_class ON pg_class.oid = conrelid
    WHERE confrelid = to_regclass(quote_ident(?)) AND conparentid = 0`,
  mysql: `SELECT table_name AS name FROM information_schema.referential_constraints
    WHERE constraint_schema = DATABASE() AND referenced_table_name = ?`,
  sqlite: `SELECT m.name FROM sqlite_master m, pragma_foreign_key_list(m.name) f
    WHERE m.type = 'table' AND f."table" = ? COLLATE NOCASE`,
}

/** Also makes shards without buckets of the new databases. @throws {ConfigurationError} */
export async function preflight(
  set: ShardSet,
  map: ShardMap,
  goal: readonly string[],
): Promise<void> {
  const shards = [...new Set([...map.owners, ...goal])].map((name) => shardNamed(set, name))
  for (const shard of shards) {
    await shard.read(readKeyKinds(shard, set.tables, map.kinds))
    await requireReferrers(set, shard)
    await requireAllTables(set, map, shard)
    if (map.owners.includes(shard.name)) continue
    await ensureShardTables(set.node, shard)
    // What a mover has left there is known, and is cleaned up.
    if ((await findHoldings(shard))?.isMoving) continue
    for (const table of set.tables) {
      const [key] = await readKeys(shard, table, map.kinds)
      if (key !== undefined)
        throw misplaced(shard, table[0], key, 'expected a new shard to be empty')
    }
    await shard.write(enrol(shard, map.placement, []))
    await readHoldings(shard)
  }
}

/** A table that has been dropped need not be named any more. */
async function requireAllTables(set: ShardSet, map: ShardMap, shard: Shard): Promise<void> {
  for (const table of map.tables.filter(([name]) => !set.tables.has(name))) {
    const found = await shard.read(readCatalog(shard, new Map([table]))).catch((error: unknown) => {
      if (!(error instanceof ConfigurationError)) throw error
    })
    if (found === undefined) continue
    throw new ConfigurationError(
      `another process shards ${table[0]}; expected it in the tables of this one`,
    )
  }
}

/** Deleting the rows that have moved must neither fail nor cascade into rows that have not. */
async function requireReferrers(set: ShardSet, shard: Shard): Promise<void> {
  const tables = [...set.tables.keys()]
  for (const [at, table] of tables.entries()) {
    const { rows } = await shard.run(shard.sql(referrersOf[shard.dialect.name], table))
    const early = rows.find(({ name }) => tables.indexOf(String(name)) <= at)
    if (early === undefined) continue
    throw new ConfigurationError(
      `${early.name} in "${shard.name}" has a foreign key to ${table}; expected one only from a table that is named after it in tables`,
    )
  }
}

export function columnList(catalog: Catalog): readonly string[] {
  return [...catalog]
    .flatMap(([table, columns]) => columns.map(({ name, type }) => `${table}.${name} ${type}`))
    .sort()
}

/** @throws {ConfigurationError} */
export async function requireColumns(
  set: ShardSet,
  target: Shard,
  ofSource: Catalog,
): Promise<void> {
  const expected = columnList(ofSource)
  const found = columnList(await target.read(readCatalog(target, set.tables)))
  const odd = [...expected, ...found].find((one) => expected.includes(one) !== found.includes(one))
  if (odd === undefined) return
  throw new ConfigurationError(
    `"${target.name}" differs in ${odd}; expected the same columns in all shards`,
  )
}
