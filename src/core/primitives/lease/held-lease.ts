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
import { ClosedError, isHoldfastError, LeaseLostError } from '../../errors/errors.ts'
import type { Lease } from '../../ports/lease-store.ts'
import { releaseLease } from './lease-attempt.ts'
import type { HeldLeaseView, HolderContext, RenewableLease } from './types.ts'

/** Timers fire up to this late on an idle machine, so the deadline is set this much earlier. */
const timerSlackMs = 2

/** The wait queue that granted the lease. */
interface Grantor {
  onLeaseLost(): void
  release(lease: Lease): Promise<boolean | undefined>
}

export class ManagedLease implements RenewableLease {
  readonly context: HolderContext
  /** The links in the list of `lease-renewals.ts`. */
  before: RenewableLease | undefined
  after: RenewableLease | undefined
  onEnd: (() => void) | undefined
  isFenced = false
  /** It has expired, a renewal was refused, or its release found it gone. */
  private isMarkedLost = false
  private readonly queue: Grantor
  acquiredAtMs: number
  /** The fields of events, errors and snapshots. */
  private readonly fields: Pick<HeldLeaseView, 'name' | 'token' | 'holder'>
  private lease: Lease
  private renewAtMs: number
  /** `undefined` while the lease is held. It is set once. */
  private endReason: 'released' | LeaseLostError | undefined
  /** It was released under its running work. */
  private isGivenUp = false
  private controller: AbortController | undefined
  private released: Promise<boolean> | undefined

  constructor(context: HolderContext, queue: Grantor, lease: Lease, nowMs: number) {
    this.context = context
    this.queue = queue
    this.lease = lease
    this.acquiredAtMs = nowMs
    this.renewAtMs = renewalTimeMs(lease, context)
    this.fields = { name: lease.name, token: lease.token?.toString(), holder: context.holder }
    context.renewals.add(this, this.nextCheckMs())
    const { name, token, holder } = this.fields
    context.observer.event('leaseAcquired', { name, token, holder, ttlMs: context.ttlMs })
    context.observer.count('leasesAcquired')
  }

  get name(): string {
    return this.lease.name
  }

  get token(): bigint | undefined {
    return this.lease.token
  }

  get isKnownLost(): boolean {
    return this.isMarkedLost || (this.endReason === undefined && !this.isHeld())
  }

  get signal(): AbortSignal {
    if (this.controller === undefined) {
      this.controller = new AbortController()
      if (this.endReason !== undefined) this.controller.abort(this.reason())
    }
    return this.controller.signal
  }

  remainingMs(): number {
    return this.remainingAt(this.context.runtime.clock.monotonicMs())
  }

  isHeld(): boolean {
    return this.remainingMs() > 0
  }

  assertHeld(): void {
    if (!this.checkHeld(this.context.runtime.clock.monotonicMs())) throw this.reason()
  }

  release(): Promise<boolean> {
    if (this.released === undefined) {
      const { releases } = this.context
      const released = this.releaseInStore()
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

  renewIfDue(nowMs: number): number {
    if (!this.checkHeld(nowMs)) return Number.POSITIVE_INFINITY
    // A little early, so that leases taken together are renewed together.
    if (nowMs >= this.renewAtMs - this.context.ttlMs / 16) void this.renew(nowMs)
    return this.nextCheckMs()
  }

  recheck(): void {
    void this.renew(this.context.runtime.clock.monotonicMs())
  }

  async restart(): Promise<void> {
    const nowMs = this.context.runtime.clock.monotonicMs()
    if (!this.checkHeld(nowMs)) return
    this.acquiredAtMs = nowMs
    await this.renew(nowMs)
  }

  view(nowMs: number, wallMs: number): HeldLeaseView {
    const remainingMs = Math.round(this.remainingAt(nowMs))
    return { ...this.fields, remainingMs, sinceMs: Math.round(wallMs - nowMs + this.acquiredAtMs) }
  }

  private deadlineMs(): number {
    const { holdMaxMs } = this.context
    return Math.min(this.lease.validUntilMs - timerSlackMs, this.acquiredAtMs + holdMaxMs)
  }

  private nextCheckMs(): number {
    return Math.min(this.renewAtMs, this.deadlineMs())
  }

  private remainingAt(nowMs: number): number {
    return this.endReason === undefined ? Math.max(0, this.deadlineMs() - nowMs) : 0
  }

  /** Marks the lease as lost if its deadline has passed. It goes by the clock, because timers can be late. */
  private checkHeld(nowMs: number): boolean {
    if (this.remainingAt(nowMs) > 0) return true
    if (this.endReason !== undefined) return false
    const { holdMaxMs, runtime, store } = this.context
    const isOverdue = nowMs >= this.acquiredAtMs + holdMaxMs
    this.markLost(
      isOverdue
        ? `was held for longer than its holdMaxMs of ${holdMaxMs}`
        : 'expired before a renewal succeeded',
    )
    // The store would otherwise keep it for the rest of its TTL, or as long as this process lives.
    if (isOverdue || store.capabilities.ttlScope === 'session') {
      this.isGivenUp = true
      runtime.tasks.spawn('lease-give-up', () => this[Symbol.asyncDispose]())
    }
    return false
  }

  private renew(nowMs: number): Promise<void> {
    const { store, renewals, observer, outage, runtime, ttlMs } = this.context
    const { clock, random } = runtime
    // If this renewal hangs, the next one starts anyway. Renewing twice does no harm.
    this.renewAtMs = nowMs + ttlMs / 4
    return outage.watch(store.renew(this.lease, ttlMs)).then(
      (renewed) => {
        outage.recovered()
        observer.measure('leaseRenewalMs', clock.monotonicMs() - nowMs)
        if (this.endReason !== undefined || !this.checkHeld(clock.monotonicMs())) return
        // Renewals can overlap, and their responses can arrive out of order.
        if (renewed.validUntilMs > this.lease.validUntilMs) this.lease = renewed
        this.renewAtMs = renewalTimeMs(this.lease, this.context)
        renewals.wakeBy(this.nextCheckMs())
      },
      (error: unknown) => {
        const isRefused = isHoldfastError(error) && error.code === 'lease-lost'
        if (isRefused) outage.recovered()
        if (this.endReason !== undefined || !this.checkHeld(clock.monotonicMs())) return
        observer.count('leaseRenewalsFailed')
        if (isRefused) return this.markLost('was refused renewal', error)
        outage.failed(error)
        const pauseMs = ttlMs * (0.02 + 0.06 * random.fraction('lease-renew'))
        this.renewAtMs = clock.monotonicMs() + pauseMs
        renewals.wakeBy(this.nextCheckMs())
      },
    )
  }

  private markLost(what: string, cause?: unknown): void {
    const { observer, onLost } = this.context
    const { name } = this.lease
    const reason = new LeaseLostError(`the lease of "${name}" ${what}`, {
      cause,
      details: this.fields,
    })
    this.isMarkedLost = true
    this.end(reason)
    this.context.renewals.remove(this)
    observer.event('leaseLost', {
      ...this.fields,
      error: reason.message,
      ...(cause !== undefined && { errorStack: errorReport(cause) }),
    })
    observer.count('leasesLost')
    onLost(name, reason)
    this.queue.onLeaseLost()
  }

  private end(endReason: 'released' | LeaseLostError): void {
    this.endReason = endReason
    this.controller?.abort(this.reason())
    this.onEnd?.()
  }

  private reason(): LeaseLostError | ClosedError {
    if (this.endReason instanceof LeaseLostError) return this.endReason
    return new ClosedError(`the lease of "${this.name}" was released`)
  }

  private releaseInStore(): Promise<boolean> {
    const { runtime, observer, renewals } = this.context
    const { name, token, holder } = this.fields
    const wasHeld = this.checkHeld(runtime.clock.monotonicMs())
    if (wasHeld) this.end('released')
    else if (this.context.isClosed) return Promise.resolve(false)
    // A lost lease has already left its queue, so it has nothing to hand over.
    const released = wasHeld
      ? this.queue.release(this.lease)
      : releaseLease(this.context, this.lease)
    return released.then(
      (wasStored) => {
        this.isMarkedLost ||= wasStored === false
        const inTime = wasStored === true && !this.isGivenUp
        renewals.remove(this)
        observer.event('leaseReleased', { name, token, holder, inTime })
        // The lease was evicted or lost in a failover, and the work ended before that was noticed.
        if (wasHeld && this.isMarkedLost) observer.count('leasesLost')
        return inTime
      },
      (error: unknown) => {
        renewals.remove(this)
        observer.event('leaseReleaseFailed', { ...this.fields, ...errorFields(error) })
        throw error
      },
    )
  }
}

/** A third of the time to live after the lease began. */
function renewalTimeMs({ validUntilMs }: Lease, { ttlMs }: HolderContext): number {
  return validUntilMs - (ttlMs * 2) / 3
}
