/**
 * Merges the locks of several services, which may share a store or have separate ones.
 */
import { unreadableList } from '../../work/locks/stored-locks.ts'
import type { Eviction, LockList, StoredLocks } from '../../work/locks/types.ts'
import { type Provider, queryAll } from './store-directory.ts'

export function createMergedLocks(providers: () => readonly Provider[]): StoredLocks {
  /** The first service whose store has such a holder, or else the first that can be read. */
  async function locate({ lease, token }: Eviction) {
    const results = await Promise.allSettled(
      providers().map(async ({ work: { locks } }) => ({ locks, lock: await locks.show(lease) })),
    )
    const read = results.flatMap((result) => (result.status === 'fulfilled' ? result.value : []))
    const owner = read.find(({ lock }) =>
      lock.holders.some((holder) => token === undefined || holder.token === token),
    )
    const found = owner ?? read[0]
    if (found === undefined) throw (results[0] as PromiseRejectedResult).reason
    return found
  }

  return {
    async list(query) {
      const all = await queryAll(providers(), ({ work }) =>
        work.locks.list(query).catch(unreadableList),
      )
      return all.reduce(mergeLists)
    },
    show: async (lease) => (await locate({ lease })).lock,
    evict: async (eviction) => (await locate(Object(eviction))).locks.evict(eviction),
  }
}

/** Counts are not added, because services that share a store count the same leases. */
function mergeLists(a: LockList, b: LockList): LockList {
  const known = new Set(a.locks.map(({ lease }) => lease))
  return {
    locks: [...a.locks, ...b.locks.filter(({ lease }) => !known.has(lease))],
    more: Math.max(a.more, b.more),
    hidden: Math.max(a.hidden, b.hidden),
    lagMs: a.lagMs === undefined || b.lagMs === undefined ? undefined : Math.max(a.lagMs, b.lagMs),
    failure: a.failure ?? b.failure,
  }
}
