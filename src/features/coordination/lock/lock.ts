/**
 * A distributed lock: one holder for each key across all processes, with a fencing token, a local deadline, and a signal that
 * aborts when the lease ends.
 *
 * Guaranteed: a resource that checks tokens rejects a holder once it has seen a newer one. Not guaranteed: that a holder
 * notices its loss in time, because it can be paused after a check (M. Kleppmann, "How to do distributed locking", 2016).
 * Tasks of one process also exclude each other, unless they use `reenter()` or `reentrant`.
 */

import type { ClosedError } from '../../../core/errors/errors.ts'
import { withDefault } from '../../../core/options/defaults.ts'
import type { HoldfastNode, Part } from '../../../core/ports/node.ts'
import { createLifecycle } from '../../../core/runtime/lifecycle/lifecycle.ts'
import { type Held, toHeldLock } from './held.ts'
import { combineLocks, type HeldTogether } from './held-together.ts'
import type { LockKey } from './key-path.ts'
import { KeyedLeases } from './keyed-leases.ts'
import {
  type LeaseDefinition,
  type LockOptions,
  requireLeaseOptions,
  ttlMsDefault,
} from './options.ts'
import { toPermit } from './permit.ts'
import type { Permit, Rights, WaitMs } from './types.ts'

/** A distributed lock with fencing tokens. Each key is locked separately. */
export interface Lock extends Rights<Held> {
  /**
   * Acquires up to 100 keys, all or none. Keys are tried together, and after a conflict taken in sorted order, so two such
   * calls cannot deadlock.
   * @throws `busy` if they were not all free within `waitMs`.
   */
  acquireAll(keys: readonly LockKey[], options?: WaitMs): Promise<HeldTogether>
  /** Like `run`, for several keys, which it takes as `acquireAll` does. */
  runAll<Result>(
    keys: readonly LockKey[],
    work: (held: HeldTogether) => Result | Promise<Result>,
    options?: WaitMs,
  ): Promise<Result>
}

/**
 * Defines a distributed lock without fencing tokens, for work in which a brief overlap of two holders is harmless.
 * Engines without tokens, such as Redlock and memcached, need this form.
 *
 * @example
 * const refresh = lock(node, 'refresh', { ttlMs: 10_000, fence: false })
 * await refresh.run('report', () => sendReport())
 */
export function lock(
  node: HoldfastNode,
  name: string,
  options: Partial<LockOptions> & { readonly fence: false },
): Rights<Permit>
/**
 * Defines a distributed lock (mutex): each key has at most one holder across all processes.
 *
 * The lock is renewed automatically, and expires `ttlMs` after its holder crashes. A paused holder can overlap with its
 * successor, so protect writes with the fencing token.
 *
 * @example
 * const orderLock = lock(node, 'order', { ttlMs: 10_000 })
 * await orderLock.run(order.id, async (held) => {
 *   await held.fence(tx)
 *   await tx.query('UPDATE orders SET paid = true WHERE id = $1', [order.id])
 *   await tx.query('COMMIT')
 * })
 */
export function lock(node: HoldfastNode, name: string, options?: Partial<LockOptions>): Lock
/** Defines a distributed lock (mutex). `Parameters<typeof lock>` reads this signature. */
export function lock(node: HoldfastNode, name: string, options: LockOptions): Lock
export function lock(
  node: HoldfastNode,
  name: string,
  given?: Partial<LockOptions>,
): Lock | Rights<Permit> {
  const options = withDefault(given, 'ttlMs', ttlMsDefault)
  requireLeaseOptions('lock', node, name, options)
  return node.part('lock', name, options, (): (Lock | Rights<Permit>) & Part => {
    const definition = { kind: 'lock', name, options } as const
    if (options.fence === false) return createPermitPart(node, definition)
    const leases = new KeyedLeases(node, definition, (key, lease) => toHeldLock(node, key, lease))
    return {
      ...leases.rights,
      acquireAll: (keys, wait) => leases.acquireAll(keys, combineLocks, wait),
      runAll: (keys, work, wait) => leases.runAll(keys, combineLocks, work, wait),
      ...createLeasePart(`lock "${name}"`, [leases]),
    }
  })
}

/** An unfenced lock that Holdfast's own background work holds until it is stopped. A stop does not wait for it. */
export function backgroundLock(node: HoldfastNode, name: string, ttlMs: number): Rights<Permit> {
  const options = { ttlMs, fence: false, throwIfLost: false }
  requireLeaseOptions('lock', node, name, options)
  return node.part('lock', name, options, () =>
    createPermitPart(node, { kind: 'lock', name, options, isBackground: true }),
  )
}

export function createPermitPart(
  node: HoldfastNode,
  definition: LeaseDefinition,
): Rights<Permit> & Part {
  const leases = new KeyedLeases(node, definition, toPermit)
  return {
    ...leases.rights,
    ...createLeasePart(`${definition.kind} "${definition.name}"`, [leases]),
  }
}

/** Creates a part that starts and stops these leases with the node. */
export function createLeasePart(subject: string, all: readonly KeyedLeases<Permit>[]): Part {
  const { running } = createLifecycle(`the ${subject}`, {
    drain: (drainMs, reason) =>
      Promise.all(all.map((leases) => leases.drain(drainMs, reason as ClosedError))),
    close: (reason) => Promise.all(all.map((leases) => leases.stop(reason as ClosedError))),
  })
  return {
    ...running,
    async start() {
      await Promise.all(all.map((leases) => leases.start()))
    },
  }
}
