/**
 * Moves sessions, stores, idempotency keys and counters, which share the collection of records. They move with `records`, unless they
 * are on an engine of their own, and each can move alone.
 */
import {
  placementSpace,
  portOfSpace,
  type RecordPort,
  recordPorts,
} from '../../core/ports/record-ports.ts'
import {
  additionSpace,
  type MovablePort,
  type MoveMark,
} from '../../core/ports/transfer/move-mark.ts'
import { spaceIndex } from '../../node/encryption/records.ts'
import type { Move } from './context.ts'
import { getCollection, listNames, readPages, type Store } from './store.ts'

/** They describe the records of all ports, so a move of some merges them into the target's. */
const sharedSpaces = [additionSpace, spaceIndex]

/** The ports that have been given an engine other than this store. */
export async function findPlacedPorts(store: Store): Promise<readonly RecordPort[]> {
  const spaces = (await store.collections.records?.names()) ?? []
  return recordPorts.filter((port) => spaces.includes(placementSpace(port)))
}

/** The ports that move with the records of this store. */
export async function findFollowers(source: Store, mark: MoveMark): Promise<readonly RecordPort[]> {
  const placed = await findPlacedPorts(source)
  return recordPorts.filter((port) => !placed.includes(port) && mark.ports[port]?.state !== 'left')
}

/** A view of the store that has only the records of these ports. */
export function withRecordsOf(store: Store, ports: readonly MovablePort[]): Store {
  const { records } = store.collections
  const hasAll = ports.includes('records') && recordPorts.every((port) => ports.includes(port))
  if (records === undefined || hasAll) return store
  const isIncluded = (space: string): boolean =>
    ports.includes(portOfSpace(space)) && !sharedSpaces.includes(space)
  const names = async (): Promise<readonly string[]> => (await records.names()).filter(isIncluded)
  const view: Store = {
    ...store,
    isPartial: true,
    collections: { ...store.collections, records: { ...records, names } },
    async clear(kind) {
      if (kind !== 'records') return store.clear(kind)
      for (const space of await listNames(view, kind)) await store.clearSpace(space)
    },
  }
  return view
}

/** There is no checkpoint, so a crash repeats all of it. */
export async function mergeSharedSpaces(
  { source, target }: Move,
  confirm: () => Promise<void>,
): Promise<void> {
  if (!source.isPartial) return
  const reader = getCollection(source, 'records')
  for (const space of sharedSpaces) {
    for await (const { items } of readPages((after) => reader.read(space, after))) {
      await confirm()
      if (items.length > 0) await getCollection(target, 'records').write(space, items, undefined)
    }
  }
}
