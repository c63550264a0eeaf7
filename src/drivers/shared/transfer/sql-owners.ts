/**
 * Postgres, MariaDB and MySQL store the queue or topic `orders` of `shop:eu` under the same name as `eu:orders` of `shop`. This
 * tells the owner by what nodes have recorded (`node/name-claims`), and otherwise by the namespaces that have other data.
 */
import { joinedNamesSpace } from '../../../core/ports/queue-store.ts'
import type { ForeignTest } from '../../../core/ports/transfer/transfer.ts'
import { listSqlNamespaces } from '../connection/namespaces.ts'
import { scopeOf } from '../names.ts'
import type { SqlStore, Value } from './sql-store.ts'

export function listNamespaces(store: SqlStore): Promise<readonly string[]> {
  const query = (text: string, ...values: unknown[]) =>
    store.queryIfExists(/holdfast_\w+/.exec(text)?.[0] ?? '', text, values as Value[])
  return listSqlNamespaces({ session: async () => ({ tx: undefined, ask: query, release() {} }) })
}

export async function loadForeignTest(store: SqlStore): Promise<ForeignTest> {
  const { dialect, namespace } = store
  if (dialect === 'sqlite') return () => false
  const rows = await store.queryIfExists(
    'holdfast_record',
    `select ${dialect === 'mysql' ? 'name' : 'key'} as id, value from holdfast_record where space = ?`,
    [scopeOf(namespace.replace(/(?<=.)[:/].*/s, ''), joinedNamesSpace)],
  )
  const recorded = new Set(
    rows.map(({ id, value }) => String(id).replace(/^(\w+)\/owner\//, `$1/${value}/`)),
  )
  const longer = new Set(
    (await listNamespaces(store)).filter((other) => other.length > namespace.length),
  )
  return (kind, name) => {
    if (kind !== 'queues' && kind !== 'logs') return false
    const joined = `${namespace}:${name}`
    const isRecorded = (split: number): boolean =>
      recorded.has(`${kind === 'queues' ? 'queue' : 'topic'}/${split}/${joined}`)
    if (isRecorded(namespace.length)) return false
    return [...joined.matchAll(/:/g)].some(
      ({ index }) => isRecorded(index) || longer.has(joined.slice(0, index)),
    )
  }
}
