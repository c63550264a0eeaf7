/**
 * Finds the rows on a SQL server that running processes of a namespace keep renewing.
 */
import type { Activity } from '../../../core/ports/transfer/transfer.ts'
import { scopeOf } from '../names.ts'
import { loadForeignTest } from './sql-owners.ts'
import { prefixRange, type SqlStore } from './sql-store.ts'

export interface ActivitySearch {
  readonly what: string
  /** It is skipped unless this table exists. */
  readonly table: string
  /** SQL expressions. */
  readonly id: string
  readonly endsAtMs: string
  /** What follows `from`, with a `where`. */
  readonly from: string
  /** Its parameters: the namespace, the range of its scoped names, or that of the names of its queues and topics. */
  readonly by: 'namespace' | 'scope' | 'joined'
  /** With `joined`: the column of that name. */
  readonly name?: string
}

export async function sqlActivity(
  store: SqlStore,
  searches: readonly ActivitySearch[],
  nowMs: number,
): Promise<readonly Activity[]> {
  const { queryIfExists, namespace } = store
  const isForeign = await loadForeignTest(store)
  const values = {
    namespace: [namespace],
    scope: prefixRange(scopeOf(namespace, '')),
    joined: prefixRange(`${namespace}:`),
  }
  const activities: Activity[] = []
  for (const { what, table, id, endsAtMs, from, by, name = "''" } of searches) {
    // In a fixed order, so that the same rows of a crashed process come each time.
    const text = `select ${id} as id, ${endsAtMs} as ends, ${name} as name from ${from} and ${endsAtMs} > ? order by 2 desc, 1 limit 1000`
    for (const row of await queryIfExists(table, text, [...values[by], nowMs])) {
      const kind = table.startsWith('holdfast_log') ? 'logs' : 'queues'
      if (by === 'joined' && isForeign(kind, String(row.name).slice(namespace.length + 1))) continue
      activities.push({ what, id: `${table} ${row.id}`, endsAtMs: Number(row.ends) })
    }
  }
  return activities
}
