/**
 * Lease renewal: renew early, stop in time, give back once.
 *
 *      taken      renew        (retry, retry …)         deadline       free at the store
 *        |----------|------------------------------------|---------------|
 *        0        ttl/3                              ttl - 1 % - 2 ms    ttl
 *
 * The deadline is counted from before the request left, so it lies before the instant at which the store could give the
 * name to somebody else, however long the answer took. A renewal that fails is tried again until the deadline, so a
 * short outage of the store costs nothing; a renewal that is refused ends the right at once. Renewals stop with the
 * right: nothing keeps a lease alive whose work is over.
 *
 * A class, and a signal only if somebody looks at it: a lock that is held for a moment must cost next to nothing.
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
  /** For events and for people. */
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

  /** Renews if it is time. @returns when to look again; `Infinity` when it is over. */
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

  /** Ends the right if its time is over; the clock decides, not the timer that calls. */
  private heldAt(nowMs: number): boolean {
    if (this.remainingAt(nowMs) > 0) return true
    if (this.over !== undefined) return false
    const { holdMaxMs, runtime, store } = this.terms
    this.lose(
      nowMs - this.takenMs >= holdMaxMs
        ? `was held for longer than its holdMaxMs of ${holdMaxMs}`
        : 'expired before a renewal succeeded',
    )
    // There it would live as long as this process.
    if (store.capabilities.ttlScope === 'session') {
      runtime.tasks.spawn('lease-give-up', () => this[Symbol.asyncDispose]())
    }
    return false
  }

  private renew(nowMs: number): void {
    const { store, renewals, observer, outage, runtime, ttlMs } = this.terms
    const { clock, random } = runtime
    // Should no answer come, the next try does not wait for it: renewing twice does no harm.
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
        // Taken away (evicted, or lost in a failover) and not noticed before the end of the work.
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
