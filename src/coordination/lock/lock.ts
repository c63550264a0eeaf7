/**
 * A distributed lock: one holder per key among all processes, with a fencing token, a local deadline and a signal that
 * says when the right is over.
 *
 * Promised: of all holders of a key, the resource that checks tokens accepts at most the newest. Not promised: that a
 * holder notices in time. A process can be paused between the check and the act (M. Kleppmann, "How to do distributed
 * locking", 2016). Two flows of one process exclude each other like flows of two processes, unless one says `reenter()`.
 */

import type { ClosedError } from '../../errors.ts'
import { requireList, requireOptions } from '../../ports/arguments.ts'
import type { HoldfastNode, Part, Waiting } from '../../ports/node.ts'
import { lifecycle } from '../../runtime/lifecycle/lifecycle.ts'
import { type Held, heldOf } from './held.ts'
import { acquireTogether, type HeldTogether } from './held-together.ts'
import { keysBelow, requireKey } from './key-path.ts'
import {
  type LeasedRights,
  type LockOptions,
  leasedRights,
  type Permit,
  permitOf,
  type Rights,
  requireRights,
} from './rights.ts'

export interface Lock extends Rights<Held> {
  /** Always in the same order, so that no two callers wait for each other. All or none. 1 to 100 keys. */
  acquireAll(keys: readonly string[], options?: Waiting): Promise<HeldTogether>
}

/** Defines a lock; the key says what is locked. Opens nothing. */
export function lock(
  node: HoldfastNode,
  name: string,
  options: LockOptions & { readonly fence: false },
): Rights<Permit>
export function lock(node: HoldfastNode, name: string, options: LockOptions): Lock
export function lock(
  node: HoldfastNode,
  name: string,
  options: LockOptions,
): Lock | Rights<Permit> {
  requireRights('lock', node, name, options)
  return node.part('lock', name, options, (): (Lock | Rights<Permit>) & Part => {
    const definition = { kind: 'lock', name, options } as const
    if (options.fence === false) {
      const permits = leasedRights(node, definition, permitOf)
      return { ...permits, ...livingPart(`lock "${name}"`, [permits]) }
    }
    const rights = leasedRights(node, definition, (key, lease) =>
      heldOf(node.namespace, key, lease),
    )
    const fencedOf = ({ key, token }: Held) => {
      return { space: node.namespace, name: `lock/${keysBelow(name)}${key}`, token }
    }
    return {
      ...rights,
      async acquireAll(keys, waiting) {
        requireList(`keys of "${name}"`, keys, 100)
        requireOptions('options', waiting)
        for (const key of keys) requireKey(name, key)
        return acquireTogether(keys, (key) => rights.acquire(key, waiting), fencedOf)
      },
      ...livingPart(`lock "${name}"`, [rights]),
    }
  })
}

/** Starts and stops rights with their node. */
export function livingPart(what: string, all: readonly LeasedRights<Permit>[]): Part {
  const { running } = lifecycle(`the ${what}`, {
    close: (reason) => Promise.all(all.map((rights) => rights.stop(reason as ClosedError))),
  })
  return {
    ...running,
    async start() {
      await Promise.all(all.map((rights) => rights.start()))
    },
  }
}
