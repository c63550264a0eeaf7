/**
 * The table of locks, semaphores, elections, barriers and members, for `public-api.ts`.
 */
import * as coordination from '../../src/api/coordination.ts'
import type { HoldfastNode } from '../../src/core/ports/node.ts'
import { notYet, only, optional, options, signal, text, waiting } from './places.ts'
import { type Call, type Made, name, row, work } from './public-api.ts'
import { ofConsensus } from './public-consensus.ts'

const ttlMs = 1_000
const key = { good: 'a', legal: [...text().legal, '-1'] }
const keys = { good: ['a', 'b'], legal: ['a list'] }

/** What all leases have in common. */
function ofLeaseMethods(
  title: string,
  leases: coordination.Rights<coordination.Permit>,
): Readonly<Record<string, Call>> {
  return {
    [`${title}.acquire`]: row(leases.acquire, () => [key, waiting]),
    [`${title}.tryAcquire`]: row(leases.tryAcquire, () => [
      key,
      options({ signal, waitMs: optional(only(5)) }),
    ]),
    [`${title}.run`]: row(leases.run, () => [key, only(work), waiting]),
    [`${title}.evict`]: row(leases.evict, () => [key]),
    [`${title}.inspect`]: row(leases.inspect, () => [key]),
  }
}

/** @param db an SQLite, without the table of fences. */
export function ofCoordination(node: HoldfastNode, db: object): Pick<Made, 'calls' | 'objects'> {
  const { lock, semaphore, readWriteLock, election, barrier, latch } = coordination
  const locks = lock(node, 'locks', { ttlMs })
  const slots = semaphore(node, 'slots', { ttlMs, permits: 2 })
  const prices = readWriteLock(node, 'prices', { ttlMs })
  const billing = election(node, 'billing', { ttlMs })
  const alone = barrier(node, 'alone', { ttlMs, parties: 1 })
  const tillsOpen = latch(node, 'tills open', { parties: 1 })
  const reports = coordination.httpFence(node, 'reports', { ttlMs })
  const detector = coordination.leased({ ttlMs })
  const tills = coordination.membership(node, 'tills', { detector })
  const fair = {
    ttlMs: optional(only(ttlMs)),
    holdMaxMs: optional(only(5_000)),
    fair: optional(only(true)),
    reentrant: optional(only(true)),
    throwIfLost: optional(only(true)),
  }
  const fenced = { ...fair, fence: optional(only(true)) }
  const calls = {
    ...ofLeaseMethods('lock()', locks),
    ...ofLeaseMethods('semaphore()', slots),
    ...ofLeaseMethods('readWriteLock().read', prices.read),
    ...ofLeaseMethods('readWriteLock().write', prices.write),
    lock: row(lock, () => [only(node), name(), options(fenced)]),
    semaphore: row(semaphore, () => [only(node), name(), options({ ...fair, permits: only(2) })]),
    readWriteLock: row(readWriteLock, () => [only(node), name(), options(fenced)]),
    election: row(election, () => [only(node), name(), options({ ttlMs: optional(only(ttlMs)) })]),
    barrier: row(barrier, () => [
      only(node),
      name(),
      options({ ttlMs: optional(only(ttlMs)), parties: only(1) }),
    ]),
    latch: row(latch, () => [
      only(node),
      name(),
      options({ parties: only(1), retainMs: optional(only(5_000)) }),
    ]),
    acceptFence: row(coordination.acceptFence, () => [text(), text(), only(1n)]),
    fence: row(coordination.fence, () => [
      only(db),
      options({ space: notYet(text()), name: notYet(text()), token: only(1n) }),
    ]),
    fenceHeaders: row(coordination.fenceHeaders, () => [options({ token: only(1n) })]),
    httpFence: row(coordination.httpFence, () => [
      only(node),
      name(),
      options({ ttlMs: optional(only(ttlMs)) }),
    ]),
    'httpFence().handle': row(reports.handle, () => [
      key,
      only({ headers: { 'fencing-token': '1' } }),
      only(work),
    ]),
    distributedSnapshot: row(coordination.distributedSnapshot, () => [
      only(node),
      name(),
      options({
        members: only([node.runtime.identity.process]),
        record: only(work),
        receive: only(work),
        restore: optional(only(work)),
      }),
    ]),
    'lock().acquireAll': row(locks.acquireAll, () => [keys, waiting]),
    'lock().runAll': row(locks.runAll, () => [keys, only(work), waiting]),
    'election().lead': row(
      (...values: Parameters<typeof billing.lead>) => billing.lead(...values).stop(),
      () => [only(work)],
    ),
    'election().watch': row(billing.watch, () => [waiting]),
    'barrier().enter': row(alone.enter, () => [text(), waiting]),
    'latch().countDown': row(tillsOpen.countDown, () => [text(), options({ id: text() })]),
    'latch().wait': row(tillsOpen.wait, () => [notYet(text()), notYet(waiting)]),
    leased: row(coordination.leased, () => [options({ ttlMs: only(ttlMs) })]),
    membership: row(coordination.membership, () => [
      only(node),
      name(),
      options({ detector: only(detector) }),
    ]),
    'membership().join': row(
      async (...values: Parameters<typeof tills.join>) => (await tills.join(...values)).stop(),
      () => [{ good: {}, legal: ['undefined', 'an object'] }],
    ),
    'membership().watch': row(tills.watch, () => [waiting]),
  }
  const objects = {
    'lock()': locks,
    'httpFence()': reports,
    'semaphore()': slots,
    'readWriteLock().read': prices.read,
    'readWriteLock().write': prices.write,
    'election()': billing,
    'barrier()': alone,
    'latch()': tillsOpen,
    'membership()': tills,
  }
  const groups = ofConsensus(node)
  return { calls: { ...calls, ...groups.calls }, objects: { ...objects, ...groups.objects } }
}
