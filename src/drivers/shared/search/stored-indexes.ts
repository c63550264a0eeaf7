/**
 * Lists the search indexes that SQLite or Postgres stores, for `holdfast move`.
 */
import type { DatabaseStore } from '../../../core/ports/database-store.ts'
import { hasTable } from '../../../core/runtime/migrations/sql-target.ts'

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
