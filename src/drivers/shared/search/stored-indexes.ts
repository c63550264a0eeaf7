/**
 * Lists the search indexes that SQLite or Postgres stores, for `holdfast move` and `holdfast doctor`.
 */
import type { DatabaseStore } from '../../../ports/database-store.ts'
import { hasTable } from '../../../runtime/migrations/sql-target.ts'

/** One generation of an index. */
export interface StoredIndex {
  readonly namespace: string
  /** As the user has defined it. */
  readonly name: string
  /** Whether it has the format of 0.5 and earlier. */
  readonly isFormat1: boolean
}

/** The names are those of `scopeOf` and of `data/search/lifecycle/generations.ts`. */
export async function listStoredIndexes(
  database: Pick<DatabaseStore, 'dialect' | 'schema' | 'run'>,
): Promise<readonly StoredIndex[]> {
  if (!(await hasTable(database, 'holdfast_search_index'))) return []
  // Registers and the markers of dropped shards have no fields.
  const text =
    "SELECT name, layout FROM holdfast_search_index WHERE layout LIKE 'format %; shards %'"
  const { rows } = await database.run({ text, values: [] })
  return rows.map(({ name, layout }) => {
    const [, length, path = ''] = /^(\d+):(.*?)(?:@\d+\.\d+)?$/s.exec(String(name)) ?? []
    return {
      namespace: path.slice(0, Number(length)),
      name: path.slice(Number(length) + 1),
      isFormat1: String(layout).startsWith('format 1;'),
    }
  })
}
