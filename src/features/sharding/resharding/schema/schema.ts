/**
 * The schema of a shard as the mover needs it, and the checks that need no rows.
 */
import { ConfigurationError } from '../../../../core/errors/errors.ts'
import type { SqlDialect } from '../../../../core/ports/transaction.ts'
import { type Catalog, readCatalog, type Tables } from '../../database/catalog.ts'
import type { Shard } from '../../database/shard.ts'
import type { Engine, ForeignKey, Schema } from './engine.ts'
import { mysqlEngine } from './mysql.ts'
import { postgresEngine } from './postgres.ts'
import { sqliteEngine } from './sqlite.ts'

export const engines: Readonly<Record<SqlDialect, Engine>> = {
  postgres: postgresEngine,
  mysql: mysqlEngine,
  sqlite: sqliteEngine,
}

/** A database with what the mover knows about it. */
export interface Side {
  readonly shard: Shard
  readonly schema: Schema
}

/** Returns the unquoted name, or `undefined` if the table is not sharded. */
export function shardedName(tables: Tables, quoted: string): string | undefined {
  const name = quoted.slice(1, -1)
  return /^["`]/.test(quoted) && tables.has(name) ? name : undefined
}

export const unquote = (quoted: string): string => quoted.replace(/["`]/g, '')

export async function readSide(shard: Shard, tables: Tables): Promise<Side> {
  const catalog = await shard.read(readCatalog(shard, tables))
  const schema = await engines[shard.dialect.name].readSchema(shard, tables, catalog)
  const outside = schema.foreignKeys
    .filter(({ child }) => shardedName(tables, child) === undefined)
    .map(
      ({ child, parent }) =>
        `${unquote(child)} has a foreign key to ${unquote(parent)} and would stay behind; add it to tables, or drop the foreign key`,
    )
  const obstacles = [...schema.obstacles, ...outside]
  return {
    shard,
    schema: { ...schema, obstacles, catalog, ...sortByDependency(tables, schema.foreignKeys) },
  }
}

/** Parents come before their children. `cyclic` is the length of the prefix that includes every table of a cycle. */
function sortByDependency(
  tables: Tables,
  foreignKeys: readonly ForeignKey[],
): Pick<Schema, 'order' | 'cyclic'> {
  const left = new Set(tables.keys())
  const parentsOf = (table: string): string[] =>
    foreignKeys
      .filter(({ child }) => shardedName(tables, child) === table)
      .map(({ parent }) => shardedName(tables, parent) ?? '')
      .filter((parent) => left.has(parent))
  function ancestorsOf(table: string): Set<string> {
    const ancestors = new Set(parentsOf(table))
    for (const parent of ancestors) for (const next of parentsOf(parent)) ancestors.add(next)
    return ancestors
  }
  const order: string[] = []
  const inCycles = new Set<string>()
  while (left.size > 0) {
    // A table is ready if it waits only for its own cycle.
    const isReady = (table: string) =>
      [...ancestorsOf(table)].every((one) => ancestorsOf(one).has(table))
    const next = [...left].find(isReady) ?? ''
    order.push(next)
    for (const table of ancestorsOf(next)) inCycles.add(table)
    left.delete(next)
  }
  return { order, cyclic: order.findLastIndex((table) => inCycles.has(table)) + 1 }
}

export function columnList(catalog: Catalog): readonly string[] {
  return [...catalog]
    .flatMap(([table, columns]) => columns.map(({ name, type }) => `${table}.${name} ${type}`))
    .sort()
}

/** @throws {ConfigurationError} */
export function requireMovable(sides: readonly Side[]): void {
  for (const side of sides) requireNoObstacle(side)
  for (const side of sides.slice(1))
    for (const what of ['columns', 'constraints'] as const)
      requireSameSchema(sides[0] as Side, side, what)
}

function requireNoObstacle({ shard, schema }: Side): void {
  const [first, ...more] = schema.obstacles
  if (first === undefined) return
  const others = more.length > 0 ? ` (and ${more.length} more: ${more.join('. ')})` : ''
  throw new ConfigurationError(`in "${shard.name}", ${first}${others}`)
}

/** @throws {ConfigurationError} */
export function requireSameSchema(one: Side, other: Side, what: 'columns' | 'constraints'): void {
  const listOf = ({ schema }: Side) =>
    what === 'columns' ? columnList(schema.catalog) : schema.traits
  for (const [has, lacks] of [
    [one, other],
    [other, one],
  ] as const) {
    const present = new Set(listOf(lacks))
    const missing = listOf(has).find((trait) => !present.has(trait))
    if (missing === undefined) continue
    throw new ConfigurationError(
      `"${has.shard.name}" has ${missing}, and "${lacks.shard.name}" has not; expected the same ${what} in all shards`,
    )
  }
}
