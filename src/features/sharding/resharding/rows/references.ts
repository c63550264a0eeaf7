/**
 * The checks of foreign keys that the mover makes itself, because it switches those of the database off.
 */

import { ConfigurationError, UnavailableError } from '../../../../core/errors/errors.ts'
import type { Tables } from '../../database/catalog.ts'
import type { Steps } from '../../database/shard.ts'
import { queryEach } from '../../database/shard.ts'
import type { ForeignKey } from '../schema/engine.ts'
import { type Side, shardedName, unquote } from '../schema/schema.ts'
import { keyColumns, keysCondition, type Layout, type Selection } from './row-sql.ts'

/** A foreign key between two sharded tables, with their unquoted names. */
export interface ShardedLink extends ForeignKey {
  readonly childTable: string
  readonly parentTable: string
}

export function findShardedLinks(
  foreignKeys: readonly ForeignKey[],
  tables: Tables,
): ShardedLink[] {
  return foreignKeys.flatMap((key) => {
    const childTable = shardedName(tables, key.child)
    const parentTable = shardedName(tables, key.parent)
    return childTable && parentTable ? { ...key, childTable, parentTable } : []
  })
}

/** The foreign keys between sharded tables that do not include the shard key, so they can link rows of two keys. */
export function findLooseKeys(foreignKeys: readonly ForeignKey[], tables: Tables): ShardedLink[] {
  function includesShardKey(link: ShardedLink): boolean {
    const parentKey = tables.get(link.parentTable) ?? []
    return (tables.get(link.childTable) ?? []).every((keyColumn, part) =>
      link.columns.some(
        (column, at) => column === keyColumn && link.parentColumns[at] === parentKey[part],
      ),
    )
  }
  return findShardedLinks(foreignKeys, tables).filter((link) => !includesShardKey(link))
}

const joinCondition = ({ shard: { dialect } }: Side, key: ForeignKey, child: string): string =>
  key.columns
    .map(
      (column, at) =>
        `referred.${dialect.quote(key.parentColumns[at] ?? '')} = ${child}.${dialect.quote(column)}`,
    )
    .join(' AND ')

/** @param end the end of the foreign key that has one of `keys`. @throws {ConfigurationError} */
export function* requireSameKey(
  side: Side,
  layout: Layout,
  foreignKeys: readonly ShardedLink[],
  end: 'referring' | 'referred',
  keys: readonly string[],
): Steps<void> {
  const { dialect, name } = side.shard
  const selects = foreignKeys.map((key) => {
    const columns = {
      referring: keyColumns(dialect, layout, key.childTable, 'referring'),
      referred: keyColumns(dialect, layout, key.parentTable, 'referred'),
    }
    return `SELECT 1 AS found FROM ${key.child} referring JOIN ${key.parent} referred ON ${joinCondition(side, key, 'referring')}
    WHERE ${keysCondition(dialect, layout, columns[end], keys)} AND (${columns.referring}) <> (${columns.referred}) LIMIT 1`
  })
  const results = yield* queryEach(selects)
  const key = foreignKeys.find((_, at) => results[at]?.length)
  if (key === undefined) return
  throw new ConfigurationError(
    `in "${name}", the foreign key ${key.childTable} (${key.columns}) refers to rows of ${key.parentTable} with another shard key; drop that foreign key`,
  )
}

/** For each foreign key to a table that is not sharded, how many of these rows refer to nothing. */
export function* countOrphans(
  side: Side,
  { tables }: Layout,
  selections: readonly Selection[],
): Steps<Map<string, number>> {
  const selects = new Map<string, string>()
  for (const key of side.schema.foreignKeys) {
    const table = key.child
    const { where } = selections.find((selection) => selection.table === table) ?? {}
    if (where === undefined || shardedName(tables, key.parent) !== undefined) continue
    const isSet = key.columns
      .map((column) => `${side.shard.dialect.quote(column)} IS NOT NULL`)
      .join(' AND ')
    const select = `SELECT count(*) AS count FROM ${table} WHERE ${where} AND ${isSet}
      AND NOT EXISTS (SELECT 1 FROM ${key.parent} referred WHERE ${joinCondition(side, key, table)})`
    selects.set(`${unquote(key.parent)} that ${unquote(table)} (${key.columns}) refers to`, select)
  }
  const results = yield* queryEach([...selects.values()])
  return new Map([...selects.keys()].map((what, at) => [what, Number(results[at]?.[0]?.count)]))
}

/** @param atSource its orphans move like any other row. @throws {ConfigurationError} */
export function* requireParentRows(
  target: Side,
  layout: Layout,
  selections: readonly Selection[],
  atSource: ReadonlyMap<string, number>,
): Steps<void> {
  for (const [what, count] of yield* countOrphans(target, layout, selections)) {
    if (count <= (atSource.get(what) ?? 0)) continue
    // The next attempt begins with a copy of the broadcast tables.
    if (layout.broadcast?.some((table) => what.startsWith(`${table} that `)))
      throw new UnavailableError(`"${target.shard.name}" does not have all rows of ${what} yet`)
    throw new ConfigurationError(
      `"${target.shard.name}" lacks rows of ${what}; copy that table to every shard first, or name it in broadcast`,
    )
  }
}
