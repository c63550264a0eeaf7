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
