/**
 * What the processes of a namespace keep alive in the tables of a SQL server, and the namespaces that have data there.
 */
import type { Activity } from '../../../ports/transfer/transfer.ts'
import { sqlNamespaces } from '../connection/namespaces.ts'
import { scopeOf } from '../names.ts'
import { prefixRange, type SqlStore, type Value } from './sql-store.ts'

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
}

export async function sqlActivity(
  { askIfExists, namespace }: SqlStore,
  searches: readonly ActivitySearch[],
  nowMs: number,
): Promise<readonly Activity[]> {
  const values = {
    namespace: [namespace],
    scope: prefixRange(scopeOf(namespace, '')),
    joined: prefixRange(`${namespace}:`),
  }
  const found: Activity[] = []
  for (const { what, table, id, endsAtMs, from, by } of searches) {
    // In a fixed order, so that the same rows of a crashed process come each time.
    const text = `select ${id} as id, ${endsAtMs} as ends from ${from} and ${endsAtMs} > ? order by 2 desc, 1 limit 1000`
    for (const row of await askIfExists(table, text, [...values[by], nowMs])) {
      found.push({ what, id: `${table} ${row.id}`, endsAtMs: Number(row.ends) })
    }
  }
  return found
}

export function namespacesIn(store: SqlStore): Promise<readonly string[]> {
  const ask = (text: string, ...values: unknown[]) =>
    store.askIfExists(/holdfast_\w+/.exec(text)?.[0] ?? '', text, values as Value[])
  return sqlNamespaces({ session: async () => ({ tx: undefined, ask, release() {} }) })
}
