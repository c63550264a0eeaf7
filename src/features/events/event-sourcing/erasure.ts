/**
 * Erases a key. One statement appends a row that voids the earlier ones, and empties those. A concurrent command conflicts with that
 * row, and is decided again on the initial state.
 */
import { OutcomeUnknownError, outcomeOf } from '../../../core/errors/errors.ts'
import type { HoldfastNode } from '../../../core/ports/node.ts'
import type { EventStore } from './event-store.ts'
import { erasurePrefix } from './event-tables.ts'

/** Stored. Release 0.6 empties the rows in later statements, so an erasure with another id may be unfinished. */
const atomicPrefix = `${erasurePrefix}:atomic:`

/** @param beforeWrite called before the key can have changed. @returns the position of the erasure. */
export async function eraseKey(
  { runtime }: HoldfastNode,
  store: EventStore<unknown>,
  key: string,
  beforeWrite: () => void,
): Promise<{ readonly position: string } | 'conflict'> {
  const last = await store.lastOf(key)
  if (last.revision === 0) return { position: last.seq }
  const { sql } = await store.open()
  // Snapshots are only a shortcut, so they can go first.
  const deleteSnapshots = () => store.query(sql.deleteSnapshots, store.path, key)
  await deleteSnapshots()
  if (last.id.startsWith(atomicPrefix)) return { position: last.seq }

  // With encryption, even an empty list is bound to its row.
  const emptied: string[] = []
  while (emptied.length < last.revision)
    emptied.push(await store.encode(key, emptied.length + 1, []))
  const revision = last.revision + 1
  const id = atomicPrefix + runtime.random.id('erasure')
  const events = await store.encode(key, revision, [])
  beforeWrite()
  const position = await store.append({ key, revision, id, events }, emptied).catch((cause) => {
    throw outcomeOf(cause) === 'unknown' ? unknownErasure(store, cause) : cause
  })
  if (position === undefined) return 'conflict'
  // A replay may have saved one meanwhile.
  await deleteSnapshots().catch((cause) => Promise.reject(unknownErasure(store, cause)))
  return { position }
}

export const unknownErasure = ({ name }: EventStore<unknown>, cause: unknown): Error =>
  new OutcomeUnknownError(`the aggregate "${name}" may have erased the key; call erase() again`, {
    cause,
  })
