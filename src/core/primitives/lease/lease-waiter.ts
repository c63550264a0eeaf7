/**
 * A pending call for a lease: settled once, with a lease, a refusal or an error, and leaves no timer and no listener.
 * A class, because ten thousand of them may wait.
 */
import type { Timer } from '../../runtime/clock.ts'
import { onAbort } from '../../runtime/lifecycle/shared-signal.ts'
import type { HeldLease } from './types.ts'

export class LeaseWaiter {
  /** The wait has timed out, so the store's next response settles it. */
  isTimedOut = false
  /** Its `waitMs` is still running, so an outage does not end it. */
  hasTimeLeft = false
  timer: Timer | undefined
  signal: AbortSignal | undefined
  /** How many leases its queue had been granted when it joined. */
  grantsBefore = 0
  /** Only `WaiterList` writes these. */
  before: LeaseWaiter | undefined
  after: LeaseWaiter | undefined
  private readonly resolve: (lease: HeldLease | undefined) => void
  private readonly reject: (error: unknown) => void
  private stopListening: (() => void) | undefined

  constructor(resolve: (lease: HeldLease | undefined) => void, reject: (error: unknown) => void) {
    this.resolve = resolve
    this.reject = reject
  }

  listen(signal: AbortSignal, listener: () => void): void {
    this.signal = signal
    this.stopListening = onAbort(signal, listener)
  }

  /** @param lease is `undefined` if the name stayed taken. */
  complete(lease: HeldLease | undefined): void {
    this.end()
    this.resolve(lease)
  }

  fail(error: unknown): void {
    this.end()
    this.reject(error)
  }

  private end(): void {
    this.timer?.cancel()
    this.stopListening?.()
  }
}

/** A doubly linked list, so that any of ten thousand waiters can leave in constant time. */
export class WaiterList {
  size = 0
  first: LeaseWaiter | undefined
  private last: LeaseWaiter | undefined

  push(waiter: LeaseWaiter): void {
    this.link(this.last, waiter)
    this.link(waiter, undefined)
    this.size += 1
  }

  unshift(waiter: LeaseWaiter): void {
    this.link(waiter, this.first)
    this.link(undefined, waiter)
    this.size += 1
  }

  /** @returns `false` if it has left already. */
  delete(waiter: LeaseWaiter): boolean {
    if (waiter !== this.first && waiter.before === undefined) return false
    this.link(waiter.before, waiter.after)
    waiter.before = undefined
    waiter.after = undefined
    this.size -= 1
    return true
  }

  toArray(): LeaseWaiter[] {
    const all: LeaseWaiter[] = []
    for (let waiter = this.first; waiter !== undefined; waiter = waiter.after) all.push(waiter)
    return all
  }

  private link(before: LeaseWaiter | undefined, after: LeaseWaiter | undefined): void {
    if (before === undefined) this.first = after
    else before.after = after
    if (after === undefined) this.last = before
    else after.before = before
  }
}
