/**
 * Builds the wait-for graph from the store: from a wait to the holders of its key, and from each holder to its published waits.
 */

import type { LeaseStore } from '../../../../core/ports/lease-store.ts'
import type { Blocker, GraphWait } from './wait-graph.ts'
import { holdId, type PublishedWait, type StoredRecord, type WaitRecords } from './wait-records.ts'

export interface SeenBlocker extends Blocker, Omit<StoredRecord, 'waits'> {
  readonly hold: string
}

export interface SeenWait extends PublishedWait, GraphWait {
  readonly blockers: readonly SeenBlocker[]
}

/** @returns the waits that `own` depend on. One of `own` is among them only if it blocks another. */
export async function readGraph(
  store: LeaseStore,
  records: WaitRecords,
  own: readonly PublishedWait[],
): Promise<SeenWait[]> {
  const found = new Map<string, PublishedWait>()
  const byPath = new Map<string, Promise<SeenBlocker[]>>()

  async function readBlocker(hold: string, count: number): Promise<SeenBlocker[]> {
    const record = await records.read(hold)
    if (record === undefined) return []
    for (const wait of record.waits) found.set(wait.id, wait)
    return [{ ...record, hold, count, waits: record.waits.map(({ id }) => id) }]
  }

  async function readBlockers({ path, siblings }: PublishedWait): Promise<SeenBlocker[]> {
    const holds =
      siblings ?? (await store.read(path)).map(({ token }) => [holdId(path, token), 1] as const)
    return (await Promise.all(holds.map(([hold, count]) => readBlocker(hold, count)))).flat()
  }

  function blockersOf(wait: PublishedWait): Promise<SeenBlocker[]> {
    const key = wait.siblings?.join() ?? wait.path
    const blockers = byPath.get(key) ?? readBlockers(wait)
    byPath.set(key, blockers)
    return blockers
  }

  await Promise.all(own.map(blockersOf))
  const graph: SeenWait[] = []
  for (const wait of found.values()) graph.push({ ...wait, blockers: await blockersOf(wait) })
  return graph
}
