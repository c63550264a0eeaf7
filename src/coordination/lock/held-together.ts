/**
 * Acquires several locks in sorted order, so that two callers cannot deadlock. If one acquisition fails, the earlier locks are
 * released.
 */

import { LeaseLostError } from '../../errors.ts'
import type { Joined, Transaction } from '../../ports/transaction.ts'
import { anySignal } from '../../runtime/lifecycle/shared-signal.ts'
import { fenceHeld } from './fence.ts'
import { fenceOf, type Held } from './held.ts'
import type { Permit } from './types.ts'

/** The locks that `acquireAll` acquired. `signal` aborts when any of them ends. */
export interface HeldTogether extends Permit {
  /** The locks by key, in the order of acquisition. */
  readonly held: ReadonlyMap<string, Held>
  /** Checks all fencing tokens. Call it first in your transaction, and roll back if it throws `lease-lost`. */
  fence<Tx extends Transaction>(tx: Tx): Joined<Tx, void>
}

/**
 * @throws the error of `acquire` or `onAcquired`, after releasing the earlier locks.
 */
export async function acquireTogether(
  keys: readonly string[],
  acquire: (key: string) => Promise<Held>,
  onAcquired: () => void,
): Promise<HeldTogether> {
  const held = new Map<string, Held>()
  let isComplete = false
  try {
    for (const key of Array.from(new Set(keys)).sort()) held.set(key, await acquire(key))
    // While we waited for the last, the first may have run out.
    for (const lock of held.values()) {
      if (!lock.isHeld())
        throw new LeaseLostError(`the lock on "${lock.key}" expired before all keys were acquired`)
    }
    onAcquired()
    isComplete = true
    return combineLocks(held)
  } finally {
    if (!isComplete)
      await Promise.all(inReleaseOrder(held).map((lock) => lock[Symbol.asyncDispose]()))
  }
}

function combineLocks(held: ReadonlyMap<string, Held>): HeldTogether {
  const all = inReleaseOrder(held)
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
    key: [...held.keys()].join(', '),
    held,
    get signal() {
      combined ??= anySignal(all.map(({ signal }) => signal))
      return combined
    },
    isHeld: () => all.every((lock) => lock.isHeld()),
    remainingMs: () => Math.min(...all.map((lock) => lock.remainingMs())),
    fence<Tx extends Transaction>(tx: Tx): Joined<Tx, void> {
      // All callers fence them in the same order.
      return fenceHeld(tx, [...held.values()].map(fenceOf))
    },
    release,
    async [Symbol.asyncDispose]() {
      await release().catch(() => false)
    },
  }
}

function inReleaseOrder(held: ReadonlyMap<string, Held>): Held[] {
  return Array.from(held.values()).reverse()
}
