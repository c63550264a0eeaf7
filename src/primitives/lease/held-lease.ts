/**
 * A held lease, which renews itself until it is released or lost.
 *
 *   acquired   renew (retry, retry …)               deadline        free at the store
 *   |----------|------------------------------------|---------------|
 *   0          ttl/3                                ttl - 1% - 2ms  ttl
 *
 * The deadline counts from before the request was sent, so it precedes the store's expiry however slow the response was. A
 * failed renewal is retried until the deadline, so a short outage does no harm. A refused renewal ends the lease at once.
 *
 * It is a class and creates its signal lazily, so that a briefly held lock is cheap.
 */
import { errorFields, errorReport } from '../../errors/describe-error.ts'
import { ClosedError, isHoldfastError, LeaseLostError } from '../../errors.ts'
import type { Lease } from '../../ports/lease-store.ts'
import type { HeldLeaseView, LeaseTerms, RenewedLease } from './contract.ts'
import { releaseLease } from './lease-attempt.ts'

/** Timers fire up to this late on an idle machine, so the deadline is set this much earlier. */
const timerGrainMs = 2

/** The wait queue that granted the lease. */
interface Grantor {
  lost(): void
  release(lease: Lease): Promise<boolean>
}

export class KeptLease implements RenewedLease {
  readonly terms: LeaseTerms
  before: RenewedLease | undefined
  after: RenewedLease | undefined
  private readonly line: Grantor
  private readonly takenMs: number
  /** The fields of events, errors and snapshots. */
  private readonly facts: Pick<HeldLeaseView, 'name' | 'token' | 'holder'>
  private lease: Lease
  private renewAtMs: number
  private over: 'released' | LeaseLostError | undefined
  private controller: AbortController | undefined
  private released: Promise<boolean> | undefined

  constructor(terms: LeaseTerms, line: Grantor, lease: Lease, nowMs: number) {
    this.terms = terms
    this.line = line
    this.lease = lease
    this.takenMs = nowMs
    this.renewAtMs = renewalOf(lease, terms)
    this.facts = { name: lease.name, token: lease.token?.toString(), holder: terms.holder }
    terms.renewals.keep(this, this.nextLookMs())
    const { name, token, holder } = this.facts
    terms.observer.event('leaseAcquired', { name, token, holder, ttlMs: terms.ttlMs })
    terms.observer.count('leasesAcquired')
  }

  get name(): string {
    return this.lease.name
  }

  get token(): bigint | undefined {
    return this.lease.token
  }

  get signal(): AbortSignal {
    if (this.controller === undefined) {
      this.controller = new AbortController()
      if (this.over !== undefined) this.controller.abort(this.reason())
    }
    return this.controller.signal
  }

  remainingMs(): number {
    return this.remainingAt(this.terms.runtime.clock.monotonicMs())
  }

  isHeld(): boolean {
    return this.remainingMs() > 0
  }

  assertHeld(): void {
    if (!this.heldAt(this.terms.runtime.clock.monotonicMs())) throw this.reason()
  }

  release(): Promise<boolean> {
    if (this.released === undefined) {
      const { releases } = this.terms
      const released = this.giveBack()
      this.released = released
      releases.add(released)
      const done = (): boolean => releases.delete(released)
      released.then(done, done)
    }
    return this.released
  }

  async [Symbol.asyncDispose](): Promise<void> {
    await this.release().catch(() => false)
  }

  look(nowMs: number): number {
    if (!this.heldAt(nowMs)) return Number.POSITIVE_INFINITY
    // A little early, so that leases taken together are renewed together.
    if (nowMs >= this.renewAtMs - this.terms.ttlMs / 16) this.renew(nowMs)
    return this.nextLookMs()
  }

  recheck(): void {
    this.renew(this.terms.runtime.clock.monotonicMs())
  }

  view(nowMs: number, wallMs: number): HeldLeaseView {
    const remainingMs = Math.round(this.remainingAt(nowMs))
    return { ...this.facts, remainingMs, sinceMs: Math.round(wallMs - nowMs + this.takenMs) }
  }

  private deadlineMs(): number {
    const { holdMaxMs } = this.terms
    return Math.min(this.lease.validUntilMs - timerGrainMs, this.takenMs + holdMaxMs)
  }

  private nextLookMs(): number {
    return Math.min(this.renewAtMs, this.deadlineMs())
  }

  private remainingAt(nowMs: number): number {
    return this.over === undefined ? Math.max(0, this.deadlineMs() - nowMs) : 0
  }

  /** Marks the lease as lost if its deadline has passed. It goes by the clock, because timers can be late. */
  private heldAt(nowMs: number): boolean {
    if (this.remainingAt(nowMs) > 0) return true
    if (this.over !== undefined) return false
    const { holdMaxMs, runtime, store } = this.terms
    this.lose(
      nowMs - this.takenMs >= holdMaxMs
        ? `was held for longer than its holdMaxMs of ${holdMaxMs}`
        : 'expired before a renewal succeeded',
    )
    // A session-scoped lease would otherwise last as long as this process.
    if (store.capabilities.ttlScope === 'session') {
      runtime.tasks.spawn('lease-give-up', () => this[Symbol.asyncDispose]())
    }
    return false
  }

  private renew(nowMs: number): void {
    const { store, renewals, observer, outage, runtime, ttlMs } = this.terms
    const { clock, random } = runtime
    // If this renewal hangs, the next one starts anyway. Renewing twice does no harm.
    this.renewAtMs = nowMs + ttlMs / 4
    outage.watch(store.renew(this.lease, ttlMs)).then(
      (renewed) => {
        outage.recovered()
        observer.measure('leaseRenewalMs', clock.monotonicMs() - nowMs)
        if (this.over !== undefined || !this.heldAt(clock.monotonicMs())) return
        if (renewed.validUntilMs > this.lease.validUntilMs) this.lease = renewed
        this.renewAtMs = renewalOf(this.lease, this.terms)
        renewals.lookBy(this.nextLookMs())
      },
      (error: unknown) => {
        const isRefused = isHoldfastError(error) && error.code === 'lease-lost'
        if (isRefused) outage.recovered()
        if (this.over !== undefined || !this.heldAt(clock.monotonicMs())) return
        observer.count('leaseRenewalsFailed')
        if (isRefused) return this.lose('was refused renewal', error)
        outage.failed(error)
        const pauseMs = ttlMs * (0.02 + 0.06 * random.fraction('lease-renew'))
        this.renewAtMs = clock.monotonicMs() + pauseMs
        renewals.lookBy(this.nextLookMs())
      },
    )
  }

  private lose(what: string, cause?: unknown): void {
    const { observer, lost } = this.terms
    const { name } = this.lease
    const reason = new LeaseLostError(`the lease of "${name}" ${what}`, {
      cause,
      details: this.facts,
    })
    this.end(reason)
    this.terms.renewals.forget(this)
    observer.event('leaseLost', {
      ...this.facts,
      error: reason.message,
      ...(cause !== undefined && { errorStack: errorReport(cause) }),
    })
    observer.count('leasesLost')
    lost(name, reason)
    this.line.lost()
  }

  private end(how: 'released' | LeaseLostError): void {
    this.over = how
    this.controller?.abort(this.reason())
  }

  private reason(): LeaseLostError | ClosedError {
    if (this.over instanceof LeaseLostError) return this.over
    return new ClosedError(`the lease of "${this.name}" was released`)
  }

  private giveBack(): Promise<boolean> {
    const { runtime, store, ttlMs, observer, renewals } = this.terms
    const { name, token, holder } = this.facts
    const wasHeld = this.heldAt(runtime.clock.monotonicMs())
    if (wasHeld) this.end('released')
    else if (this.terms.isClosed) return Promise.resolve(false)
    const released = wasHeld
      ? this.line.release(this.lease)
      : releaseLease(runtime, store, this.lease, ttlMs)
    return released.then(
      (inTime) => {
        renewals.forget(this)
        observer.event('leaseReleased', { name, token, holder, inTime })
        // The lease was evicted or lost in a failover, and the work ended before that was noticed.
        if (wasHeld && !inTime) observer.count('leasesLost')
        return inTime
      },
      (error: unknown) => {
        renewals.forget(this)
        observer.event('leaseReleaseFailed', { ...this.facts, ...errorFields(error) })
        throw error
      },
    )
  }
}

/** A third of the time to live after the lease began. */
function renewalOf({ validUntilMs }: Lease, { ttlMs }: LeaseTerms): number {
  return validUntilMs - (ttlMs * 2) / 3
}
