/** Checks DDL for the default database against the shard map, which can know more than the options of this process. */

import type { ShardMap, ShardSet } from '../../map/shard-map.ts'
import { anyExists } from '../../map/table-checks.ts'
import { unlistedRefusal } from '../../routing/stored-tables.ts'
import { unsupportedSql } from '../../sql/refusal.ts'
import { TokenCursor } from '../../sql/syntax/tokens.ts'
import { engineOf, sortedShards } from '../connections.ts'
import type { ExpandedDdl } from './context.ts'

function findBroadcastParent(set: ShardSet, sql: TokenCursor): string | undefined {
  while (!sql.isDone) {
    const parent = sql.next().key === 'references' ? sql.path().at(-1)?.name : undefined
    if (parent && set.broadcast.includes(parent)) return parent
  }
  return undefined
}

/** It does not read the map for a runner's own `CREATE TABLE`. @throws {InvalidArgumentError} */
export async function checkDefaultOnly(
  set: ShardSet,
  { ddl, expanded }: ExpandedDdl,
  readMap: () => Promise<ShardMap | undefined>,
): Promise<void> {
  const { table } = expanded[0] ?? {}
  if (table === undefined || expanded.some(({ on }) => on !== 'default')) return
  const { defaultDatabase = '' } = set
  const sql = new TokenCursor(ddl, engineOf(set))
  const isChange = !sql.at('create', 'table') && !sql.at('drop', 'table')
  const parent = findBroadcastParent(set, sql)
  const map = isChange || parent ? await readMap() : undefined
  if (map === undefined) return
  if (parent && !map.owners.includes(defaultDatabase))
    throw unsupportedSql(
      `The default database has no buckets, and so no current copy of ${parent} to which ${table} could refer`,
      `Leave the foreign key out, or move a bucket to "${defaultDatabase}"`,
    )
  const others = sortedShards(set).filter(({ name }) => name !== defaultDatabase)
  // The map keeps the name of a table that has been dropped.
  if (isChange && map.tables.some(([name]) => name === table) && (await anyExists(others, [table])))
    throw unlistedRefusal(table)
}
