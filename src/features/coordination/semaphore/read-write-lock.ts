/**
 * A distributed read-write lock: each key has many readers, or one writer with a fencing token. The wait queue is always fair,
 * so readers cannot starve a writer. Each reader has its own lease, so a crashed one blocks others for at most `ttlMs`.
 *
 * A read lock cannot be upgraded, because two upgraders would deadlock. Release it, and then acquire `write`.
 */

import { withDefault } from '../../../core/options/defaults.ts'
import type { HoldfastNode, Part } from '../../../core/ports/node.ts'
import { type Held, toHeldLock } from '../lock/held.ts'
import { KeyedLeases } from '../lock/keyed-leases.ts'
import { createLeasePart } from '../lock/lock.ts'
import { type LockOptions, requireLeaseOptions, ttlMsDefault } from '../lock/options.ts'
import { toPermit } from '../lock/permit.ts'
import type { Permit, Rights } from '../lock/types.ts'

/** The two sides of a read-write lock. `list` and `evict` of either side cover readers and the writer. */
export interface ReadWriteLock {
  readonly read: Rights<Permit>
  readonly write: Rights<Held>
}

/**
 * Defines a distributed read-write lock: each key has many readers, or one writer with a fencing token.
 *
 * Readers cannot starve a writer. Inside `read.run`, the same key can be read again. A reader cannot upgrade to a writer.
 *
 * @example
 * const prices = readWriteLock(node, 'prices', { ttlMs: 10_000 })
 * const product = await prices.read.run('eu', () => loadProduct('soap'))
 */
export function readWriteLock(
  node: HoldfastNode,
  name: string,
  given?: Partial<LockOptions>,
): ReadWriteLock {
  const options = withDefault(given, 'ttlMs', ttlMsDefault)
  requireLeaseOptions('read-write lock', node, name, options)
  return node.part('read-write lock', name, options, (): ReadWriteLock & Part => {
    const definition = { kind: 'read-write', name, options } as const
    const unfenced = { ...definition, options: { ...options, fence: false }, shared: true }
    const read = new KeyedLeases(node, unfenced, toPermit)
    const write = new KeyedLeases(node, { ...definition, shared: false }, (key, lease) =>
      toHeldLock(node, key, lease),
    )
    return {
      read: read.rights,
      write: write.rights,
      ...createLeasePart(`read-write lock "${name}"`, [read, write]),
    }
  })
}
