/**
 * Presents several held leases as one.
 */

import type { Joined, Transaction } from '../../../core/ports/transaction.ts'
import type { HeldLease } from '../../../core/primitives/lease/types.ts'
import { anySignal } from '../../../core/runtime/lifecycle/shared-signal.ts'
import { fenceHeld } from './fence.ts'
import { fenceOf, type Held } from './held.ts'
import type { Permit } from './types.ts'

/** The locks that `acquireAll` acquired. `signal` aborts when any of them ends. */
export interface HeldTogether extends Permit {
  /** The locks by key, in sorted order. An integer key appears as its decimal string. */
  readonly held: ReadonlyMap<string, Held>
  /** Checks all fencing tokens. Call it first in your transaction, and roll back if it throws `lease-lost`. */
  fence<Tx extends Transaction>(tx: Tx): Joined<Tx, void>
}

type Lifetime = Omit<HeldLease, 'name' | 'token' | 'assertHeld'>

/** @param locks in sorted order, so that all callers fence them in the same order. */
export function combineLocks(locks: readonly Held[]): HeldTogether {
  return Object.assign(combineLifetimes(locks.toReversed()), {
    key: locks.map(({ key }) => key).join(', '),
    held: new Map(locks.map((lock) => [lock.key, lock])),
    fence: <Tx extends Transaction>(tx: Tx): Joined<Tx, void> => fenceHeld(tx, locks.map(fenceOf)),
  })
}

/** The result ends with the first of them, and releases them all. */
export function combineLifetimes(all: readonly Omit<Permit, 'key'>[]): Lifetime {
  let released: Promise<boolean> | undefined
  let combined: AbortSignal | undefined

  async function releaseAll(): Promise<boolean> {
    const results = await Promise.allSettled(all.map((lock) => lock.release()))
    for (const result of results) if (result.status === 'rejected') throw result.reason
    return results.every((result) => result.status === 'fulfilled' && result.value)
  }
  function release(): Promise<boolean> {
    released ??= releaseAll()
    return released
  }

  return {
    get signal() {
      combined ??= anySignal(all.map(({ signal }) => signal))
      return combined
    },
    isHeld: () => all.every((lock) => lock.isHeld()),
    remainingMs: () => Math.min(...all.map((lock) => lock.remainingMs())),
    release,
    async [Symbol.asyncDispose]() {
      await release().catch(() => false)
    },
  }
}
