/**
 * A held lease without a fencing token.
 */

import type { HeldLease } from '../../../core/primitives/lease/lease-holder.ts'

import type { Permit } from './types.ts'

export function toPermit(key: string, lease: HeldLease): Permit {
  return new LeasePermit(key, lease)
}

/** See `LockEntry` for why this is a class with arrow functions. */
class LeasePermit implements Permit {
  readonly key: string
  private readonly lease: HeldLease

  constructor(key: string, lease: HeldLease) {
    this.key = key
    this.lease = lease
  }

  get signal(): AbortSignal {
    return this.lease.signal
  }

  readonly isHeld = (): boolean => this.lease.isHeld()
  readonly remainingMs = (): number => this.lease.remainingMs()
  readonly release = (): Promise<boolean> => this.lease.release()
  readonly [Symbol.asyncDispose] = (): Promise<void> => this.lease[Symbol.asyncDispose]()
}
