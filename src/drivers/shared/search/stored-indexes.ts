/**
 * Lists the search indexes that SQLite or Postgres stores, for `holdfast move`.
 */
import type { DatabaseStore } from '../../../core/ports/database-store.ts'
import type { ShardDefinition } from '../../../core/ports/search/search-store.ts'
import { hasTable } from '../../../core/runtime/migrations/sql-target.ts'
import { scopeOf } from '../names.ts'

/** One generation of an index. */
export interface StoredIndex {
  readonly namespace: string
  /** As the user has defined it. */
  readonly name: string
}

/** The names are those of `scopeOf` and of `features/search/lifecycle/generations.ts`. */
export async function listStoredIndexes(
  database: Pick<DatabaseStore, 'dialect' | 'schema' | 'run'>,
): Promise<readonly StoredIndex[]> {
  if (!(await hasTable(database, 'holdfast_search_index'))) return []
  // Registers and the markers of dropped shards have no fields.
  const text = "SELECT name FROM holdfast_search_index WHERE layout LIKE 'format %; shards %'"
  const { rows } = await database.run({ text, values: [] })
  return rows.map(({ name }) => {
    const [, length, path = ''] = /^(\d+):(.*?)(?:@\d+\.\d+)?$/s.exec(String(name)) ?? []
    return {
      namespace: path.slice(0, Number(length)),
      name: path.slice(Number(length) + 1),
    }
  })
}

/** The shards of a namespace's indexes and registers, in a fixed order. */
export async function listStoredShards(
  database: Pick<DatabaseStore, 'dialect' | 'schema' | 'run'>,
  namespace: string,
): Promise<readonly ShardDefinition[]> {
  if (!(await hasTable(database, 'holdfast_search_shard'))) return []
  const text = `SELECT i.name, layout, shard, copy FROM holdfast_search_index i
    JOIN holdfast_search_shard s ON s.name = i.name WHERE layout LIKE 'format %' ORDER BY i.name, shard, copy`
  const { rows } = await database.run({ text, values: [] })
  const scope = scopeOf(namespace, '')
  return rows
    .filter(({ name }) => String(name).startsWith(scope))
    .map(({ name, layout, shard, copy }) => {
      const [, shards = 1, copies = 1] = /; shards (\d+); copies (\d+)/.exec(String(layout)) ?? []
      return {
        index: String(name).slice(scope.length),
        layout: String(layout),
        shards: Number(shards),
        copies: Number(copies),
        shard: Number(shard),
        copy: Number(copy),
      }
    })
}
