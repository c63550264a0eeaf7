/**
 * The types that the lease holder, its wait queues and the renewal schedule share.
 */
import type { LeaseLostError } from '../../errors.ts'
import type { Observer } from '../../observability/observer.ts'
import type { LeaseRequest, LeaseStore } from '../../ports/lease-store.ts'
import type { Runtime } from '../../runtime/index.ts'
import type { Outage } from '../../runtime/lifecycle/outage.ts'

export interface HeldLease {
  readonly name: string
  /**
   * Grows with every lease of this name. Send it with each write that the lease protects. Absent where the store's
   * `fencing` is `none`.
   */
  readonly token: bigint | undefined
  /**
   * Aborts when the right is over: a `LeaseLostError` if the deadline passed, renewal was refused or `holdMaxMs`
   * ended; a `ClosedError` after `release`. Made when first looked at. A blocked event loop delays it, as it delays
   * everything; `isHeld` is not fooled.
   */
  readonly signal: AbortSignal
  /** How long the right surely lasts if no renewal succeeds any more. 0 when it is over. */
  remainingMs(): number
  /** Reads the clock: true only while nobody else can have the name. */
  isHeld(): boolean
  /** @throws {LeaseLostError} it is not held any more; after `release`, a `ClosedError`. */
  assertHeld(): void
  /**
   * Ends the right at once and frees the name, or passes it to who waits for it in this process. Safe to repeat: later
   * calls give the first one's answer. Keeps asking a store that is out of reach for one `ttlMs`, at most 5 seconds;
   * then the name frees itself when the lease expires.
   * @returns `false` if the lease was already gone: the protected work may have overlapped.
   * @throws {UnavailableError | StoreBusyError | OutcomeUnknownError} the store did not answer.
   */
  release(): Promise<boolean>
  /** `release`, but a store out of reach is only reported (`leaseReleaseFailed`): expiry will do it. */
  [Symbol.asyncDispose](): Promise<void>
}

/** One line of the `locks` section. */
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
export interface LeaseTerms {
  readonly runtime: Runtime
  readonly store: LeaseStore
  readonly observer: Observer
  readonly renewals: LeaseRenewals
  /** Of the store, as acquisitions and renewals find it. */
  readonly outage: Outage
  readonly ttlMs: number
  /** `Infinity`: no such limit. */
  readonly holdMaxMs: number
  readonly holder: string
  readonly fair: boolean
  /** Absent: one holds the name, alone. */
  readonly sharing: Pick<LeaseRequest, 'capacity' | 'shared'> | undefined
  readonly lost: (name: string, reason: LeaseLostError) => void
  /** Releases on their way, also of leases that were lost before. */
  readonly releases: Set<Promise<unknown>>
  /** The holder has let go of the store. */
  isClosed: boolean
}

/** A held lease, as the renewal schedule sees it. */
export interface RenewedLease extends HeldLease {
  readonly terms: LeaseTerms
  /** Neighbours in the list of `LeaseRenewals`. */
  before: RenewedLease | undefined
  after: RenewedLease | undefined
  /** Renews if a renewal is due. @returns when to call again; `Infinity` once the lease has ended. */
  look(nowMs: number): number
  /** Renews at once, to find out whether the lease was evicted. */
  recheck(): void
  view(nowMs: number, wallMs: number): HeldLeaseView
}

export interface LeaseRenewals {
  /** Held, or released and not yet free at the store. */
  all(): readonly RenewedLease[]
  /** Looks after it from now on, first at `atMs` of the monotonic clock. */
  keep(lease: RenewedLease, atMs: number): void
  forget(lease: RenewedLease): void
  /** Something is due earlier than was thought. */
  lookBy(atMs: number): void
}
