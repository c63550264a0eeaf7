/**
 * Followed tables, and the search indexes that a move does not copy. It names them, and lets old indexes in the target catch up.
 */

import type { Leftover } from '../../core/ports/transfer/transfer.ts'
import { hasTable } from '../../core/runtime/migrations/sql-target.ts'
import { textOf } from '../../core/sql/join/runner.ts'
import { listStoredIndexes } from '../../drivers/shared/search/stored-indexes.ts'
import { formatList, type Stores } from './checks.ts'
import type { Store } from './store.ts'

/** The stored `Feed` of `tableChanges`. */
type Feed = Readonly<Record<'id' | 'namespace' | 'table', string>>

const distinct = (names: readonly string[]): string[] => [...new Set(names)].sort()

export async function listIndexes({ database }: Store, namespace: string): Promise<string[]> {
  const indexes = database ? await listStoredIndexes(database) : []
  return distinct(indexes.filter((one) => one.namespace === namespace).map(({ name }) => name))
}

/** @param namespace default: all. */
export async function listFeeds(
  { database }: Pick<Store, 'database'>,
  namespace?: string,
): Promise<readonly Feed[]> {
  if (database === undefined || !(await hasTable(database, 'holdfast_change_feed'))) return []
  const text = 'SELECT definition FROM holdfast_change_feed'
  const { rows } = await database.run({ text, values: [] })
  return rows
    .map(({ definition }) => JSON.parse(textOf(definition)) as Feed)
    .filter((feed) => feed.namespace === (namespace ?? feed.namespace))
}

export const leftover = (
  kind: string,
  names: readonly string[],
  consequence: string,
): Leftover[] =>
  names.length === 0
    ? []
    : [{ what: `${kind} (${formatList(names)})`, count: names.length, consequence }]

export async function readModelLeftovers(
  { namespace, source }: Stores,
  moved: readonly string[],
): Promise<Leftover[]> {
  return [
    ...leftover(
      'followed tables',
      distinct((await listFeeds(source, namespace)).map(({ table }) => table)),
      'their triggers and unread changes stay. Keep this store as the engine of the port `database`, or call reset() of their tableChanges on the new one',
    ),
    ...leftover(
      'search indexes',
      (await listIndexes(source, namespace)).filter((name) => !moved.includes(name)),
      'one with `source` fills itself again. Write the documents of any other again, or keep this store as the engine of the port `search`',
    ),
  ]
}

/**
 * The cursor of an index is beside its table, so it has moved on while an index on another engine was in use. A cursor before
 * the first batch gives a reset.
 */
export async function refillOldIndexes({ namespace, source, target }: Stores): Promise<void> {
  if ((await listIndexes(target, namespace)).length === 0) return
  const text =
    "UPDATE holdfast_change_follower SET batch = -1 WHERE feed = ? AND name LIKE 'search %'"
  for (const store of [source, target]) {
    for (const { id } of await listFeeds(store, namespace))
      await store.database?.run({ text, values: [id] })
  }
}
