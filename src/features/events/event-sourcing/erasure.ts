/**
 * Erases a key. It first appends a row that voids the earlier ones, so a concurrent command conflicts with it and is decided again
 * on the initial state. It then empties the earlier rows, newest first: a reader that does not know of erasures, or has not reached
 * this one, always sees a beginning of the history.
 */
import type { HoldfastNode } from '../../../core/ports/node.ts'
import type { EventStore } from './event-store.ts'
import { erasurePrefix, pageMax } from './event-tables.ts'

/** @param beforeWrite called before anything can have changed. @returns the position of the erasure. */
export async function eraseKey(
  { runtime }: HoldfastNode,
  store: EventStore<unknown>,
  key: string,
  beforeWrite: () => void,
): Promise<{ readonly position: string } | 'conflict'> {
  const last = await store.lastOf(key)
  if (last.revision === 0) return { position: last.seq }
  beforeWrite()
  const revision = last.isErasure ? last.revision : last.revision + 1
  const id = `${erasurePrefix}:${runtime.random.id('erasure')}`
  const position = last.isErasure
    ? last.seq
    : await store.append({ key, revision, id, events: await store.encode(key, revision, []) })
  if (position === undefined) return 'conflict'

  const { sql } = await store.open()
  for (let newest = revision - 1; newest > 0; newest -= pageMax) {
    const revisions = Array.from({ length: Math.min(newest, pageMax) }, (_, back) => newest - back)
    // With encryption, even an empty list is bound to its row.
    const bodies = await Promise.all(
      revisions.map(async (each) => [each, await store.encode(key, each, [])]),
    )
    const range = [newest - revisions.length, newest]
    await store.query(sql.replaceEvents(bodies.length), ...bodies.flat(), store.path, key, ...range)
  }
  await store.query(sql.deleteSnapshots, store.path, key)
  return { position }
}
