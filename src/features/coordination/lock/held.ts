/**
 * A held lock: a reentrant lease with a fencing token. Entries are counted, and the last one to be released frees the lock.
 */
import { ClosedError } from '../../../core/errors/errors.ts'
import type { HoldfastNode } from '../../../core/ports/node.ts'
import type { Joined, Transaction } from '../../../core/ports/transaction.ts'
import type { RenewableLease } from '../../../core/primitives/lease/types.ts'
import { databaseOf } from '../../../core/sql/leased-row/leased-row.ts'
import { fenceHeld, type HeldFence } from './fence.ts'
import { type Grant, leasesOf } from './lease-source.ts'
import type { Permit } from './types.ts'

/** A held lock with a fencing token, which the protected resource can check. */
export interface Held extends Permit {
  /** The fencing token, which increases with every holder of this key. Send it with each protected write. */
  readonly token: bigint
  /**
   * Checks the fencing token. Call it first in your transaction, and roll back if it throws `lease-lost`. Commit before you
   * release the lock: the next holder ends a transaction that blocks it for `ttlMs`.
   */
  fence<Tx extends Transaction>(tx: Tx): Joined<Tx, void>
  /**
   * Acquires the lock again, with the same token. The key is free when every entry has been released.
   * @throws {LeaseLostError | ClosedError} the lock is no longer held.
   */
  reenter(): Held
}

interface SharedLease {
  readonly key: string
  readonly lease: Grant
  readonly node: HoldfastNode
  /** Entered and not released. The lease is released when this falls to 0. */
  entries: number
}

/** @param held from `toHeldLock`. */
export const fenceOf = (held: Held): HeldFence => (held as LockEntry).toFence()

export function toHeldLock(node: HoldfastNode, key: string, lease: Grant): Held {
  return new LockEntry({ key, lease, node, entries: 0 }, true)
}

/**
 * A class, because an object literal with a getter costs as much as the rest of a lock. Its methods are arrow functions, so
 * that they can be destructured: `const { release } = held`.
 */
class LockEntry implements Held {
  readonly key: string
  readonly token: bigint
  private readonly shared: SharedLease
  private readonly isFirst: boolean
  private released: Promise<boolean> | undefined
  private controller: AbortController | undefined

  constructor(shared: SharedLease, isFirst: boolean) {
    this.key = shared.key
    this.token = shared.lease.token ?? 0n
    this.shared = shared
    this.isFirst = isFirst
    shared.entries += 1
  }

  /** An inner entry ends by itself, so it has a signal of its own. */
  get signal(): AbortSignal {
    const { signal } = this.shared.lease
    if (this.isFirst) return signal
    if (this.controller !== undefined) return this.controller.signal
    const controller = new AbortController()
    this.controller = controller
    if (this.released !== undefined) controller.abort(this.closedError())
    else if (signal.aborted) controller.abort(signal.reason)
    else
      signal.addEventListener('abort', () => controller.abort(signal.reason), {
        signal: controller.signal,
      })
    return controller.signal
  }

  readonly isHeld = (): boolean => this.released === undefined && this.shared.lease.isHeld()

  readonly remainingMs = (): number =>
    this.released === undefined ? this.shared.lease.remainingMs() : 0

  readonly release = (): Promise<boolean> => {
    this.released ??= this.leave()
    return this.released
  }

  readonly fence = <Tx extends Transaction>(tx: Tx): Joined<Tx, void> =>
    fenceHeld(tx, [this.toFence()])

  toFence(): HeldFence {
    const { node } = this.shared
    const lease = leasesOf(this.shared.lease)[0] as RenewableLease
    const { namespace: space, databaseSchema: schema } = node
    return {
      fenced: { space, schema, name: lease.name, token: this.token },
      holder: {
        context: node,
        ttlMs: lease.context.ttlMs,
        sinceMs: lease.acquiredAtMs,
        isHeld: () => lease.isHeld(),
        recheck: () => lease.recheck(),
        store: () => databaseOf(node),
      },
      onChecked(isAccepted) {
        lease.isFenced = isAccepted
      },
    }
  }

  readonly reenter = (): Held => {
    if (this.released !== undefined) throw this.closedError()
    this.shared.lease.assertHeld()
    return new LockEntry(this.shared, false)
  }

  readonly [Symbol.asyncDispose] = async (): Promise<void> => {
    // A failure has been reported as `leaseReleaseFailed`, and the lease then expires.
    await this.release().catch(() => false)
  }

  private leave(): Promise<boolean> {
    const { shared } = this
    shared.entries -= 1
    if (shared.entries === 0) return shared.lease.release()
    this.controller?.abort(this.closedError())
    return Promise.resolve(shared.lease.isHeld())
  }

  private closedError(): ClosedError {
    return new ClosedError(`the lock "${this.key}" was released`)
  }
}
