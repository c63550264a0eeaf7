/**
 * The types that the lease holder, its wait queues and the renewal schedule share.
 */
import type { LeaseLostError } from '../../errors/errors.ts'
import type { Observer } from '../../observability/observer.ts'
import type { LeaseRequest, LeaseStore } from '../../ports/lease-store.ts'
import type { Outage } from '../../runtime/lifecycle/outage.ts'
import type { Runtime } from '../../runtime/runtime.ts'

/** A lease that this process holds. It is renewed automatically. */
export interface HeldLease {
  readonly name: string
  /**
   * Grows with every lease of this name. Send it with each write that the lease protects. Absent where the store's
   * `fencing` is `none`.
   */
  readonly token: bigint | undefined
  /**
   * Aborts with a `LeaseLostError` when the lease expires, is refused renewal or reaches `holdMaxMs`, and with a
   * `ClosedError` after `release`. A blocked event loop delays the signal, but not `isHeld`.
   */
  readonly signal: AbortSignal
  /** How long the lease lasts if no further renewal succeeds. 0 once it has ended. */
  remainingMs(): number
  /** Checks the local clock: `true` only while the lease cannot have expired in the store. */
  isHeld(): boolean
  /** @throws {LeaseLostError} it is not held any more; after `release`, a `ClosedError`. */
  assertHeld(): void
  /**
   * Ends the lease, and frees the name or passes it to the next waiter in this process. It is idempotent. If the store
   * is unavailable, it retries for `ttlMs` or 5 seconds, whichever is shorter. It then throws, and goes on in the
   * background until the lease would have expired.
   * @returns `false` if the lease was already lost, so the protected work may have overlapped.
   * @throws {UnavailableError | StoreBusyError | OutcomeUnknownError} the store did not answer.
   */
  release(): Promise<boolean>
  /** Like `release`, but a failure is only reported as `leaseReleaseFailed`. */
  [Symbol.asyncDispose](): Promise<void>
}

/** One row of the snapshot section `locks`. */
export interface HeldLeaseView {
  readonly name: string
  /** A 64-bit value as text; absent where the store has no tokens. */
  readonly token: string | undefined
  readonly holder: string
  readonly remainingMs: number
  /** Wall time at which it was taken. */
  readonly sinceMs: number
}

/** What all leases of one holder have in common. */
export interface HolderContext {
  readonly runtime: Runtime
  readonly store: LeaseStore
  readonly observer: Observer
  readonly renewals: LeaseRenewals
  /** Tracks store outages that acquisitions and renewals meet. */
  readonly outage: Outage
  readonly ttlMs: number
  /** `Infinity`: no such limit. */
  readonly holdMaxMs: number
  readonly holder: string
  readonly fair: boolean
  /** `undefined` for an exclusive lease. */
  readonly sharing: Pick<LeaseRequest, 'capacity' | 'shared'> | undefined
  readonly onLost: (name: string, reason: LeaseLostError) => void
  /** Reports a caller that an overloaded name has turned away. */
  readonly reportShed: (reason: 'full' | 'late', running: number, waiting: number) => void
  /** The releases in flight, including those of lost leases. */
  readonly releases: Set<Promise<unknown>>
  /** When failed releases are given up. `Infinity` until the holder closes. */
  retriesEndMs: number
  /** The holder is closed, and must not call the store any more. */
  isClosed: boolean
}

/** A held lease, as the renewal schedule sees it. */
export interface RenewableLease extends HeldLease {
  readonly context: HolderContext
  /** On the monotonic clock. */
  readonly acquiredAtMs: number
  /** Unlike `false` from `release`, it is never caused by a lost response. */
  readonly isKnownLost: boolean
  /** The last check of its token in a transaction has passed. */
  isFenced: boolean
  /** Neighbours in the list of `LeaseRenewals`. */
  before: RenewableLease | undefined
  after: RenewableLease | undefined
  /** Called once, when the lease is lost or its release begins. */
  onEnd: (() => void) | undefined
  /** Renews if a renewal is due. @returns when to call again; `Infinity` once the lease has ended. */
  renewIfDue(nowMs: number): number
  /** Renews at once, to find out whether the lease was evicted. */
  recheck(): void
  /** Like `recheck`, and `holdMaxMs` counts from now. It is for a lease that waited for others. Never rejects. */
  restart(): Promise<void>
  view(nowMs: number, wallMs: number): HeldLeaseView
}

export interface LeaseRenewals {
  /** Returns the leases that are held or whose release is in flight. */
  all(): readonly RenewableLease[]
  /** Schedules the lease's renewals, starting at the monotonic time `atMs`. */
  add(lease: RenewableLease, atMs: number): void
  remove(lease: RenewableLease): void
  /** Makes the timer fire no later than `atMs`. */
  wakeBy(atMs: number): void
}
