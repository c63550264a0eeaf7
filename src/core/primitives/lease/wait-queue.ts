/**
 * The local wait queue for one name. However many tasks wait here, the process has one entry in the store's wait queue, and
 * one attempt on behalf of the first waiter. A release hands the name to the next local waiter, under a new token, in the same
 * round trip. Ten thousand waiters therefore cost the store no more than one.
 *
 * The order is FIFO within the process. The store decides the order between processes. It is no `FairQueue`, because the store
 * grants the slots, and a wait's time limit does not cover the work.
 *
 * The queue is in one of three states:
 *
 *   idle         There is no attempt: nobody waits, or this process holds an exclusive name and will hand it over.
 *   requesting   The attempt has a request in flight.
 *   queued       The attempt sleeps until the store wakes it, or until its next retry.
 *
 * `acquireLoop` owns the attempt for as long as it is `this.attempt`, and checks that after each `await`. When the last waiter
 * leaves, `cleanUpIfEmpty` abandons the attempt, which withdraws whatever the store has granted or queued for it.
 */

import { DeadlineExceededError, OutcomeUnknownError, outcomeOf } from '../../errors/errors.ts'
import {
  type Lease,
  type LeaseAnswer,
  type LeaseRequest,
  overtakingMsMax,
} from '../../ports/lease-store.ts'
import { backoffMs } from '../../runtime/backoff.ts'
import { scheduleTimeout } from '../../runtime/sleep.ts'
import { ManagedLease } from './held-lease.ts'
import { isTransient, LeaseAttempt, releaseLease } from './lease-attempt.ts'
import { type LeaseWaiter, WaiterList } from './lease-waiter.ts'
import type { HolderContext } from './types.ts'

/**
 * Where the store does not prevent starvation, a process that has handed a name between its own waiters for `overtakingMsMax`
 * yields for this long: enough for another to wake up and send a request.
 */
const yieldMs = 5
/** How long a timed-out waiter keeps trying to resolve an unknown outcome. */
const resolveMsMax = 5_000
/** How long after `waitMs` a request in flight may still be answered, so that a short limit gets its one try. */
export const responseGraceMs = 1_000
/** After the store has failed for this long, the waiters without a time limit get the error. */
const outageMsMax = 10_000
/** A timeout behind fewer waiters is ordinary contention. */
const overloadWaitersMin = 10
const retryBackoff = { baseMs: 50, capMs: 2_000, jitter: 'equal' } as const

export class LeaseWaitQueue {
  readonly name: string
  private readonly context: HolderContext
  private readonly onEmpty: (queue: LeaseWaitQueue) => void
  private readonly waiters = new WaiterList()
  /** The waiters that the store's next response settles. Most queues never have one. */
  private timedOut: Set<LeaseWaiter> | undefined
  /** The attempt for the first waiter. An exclusive name needs none while this process holds it. */
  private attempt: LeaseAttempt | undefined
  /** The leases that this queue has granted and that have not ended. */
  private held = 0
  /** When other processes last had a chance to acquire the name. */
  private handoverSinceMs = 0
  /** The start of the current run of store failures. */
  private failingSinceMs: number | undefined
  /** All its grants so far, which shows whether the queue has moved during a wait. */
  private grants = 0

  /** @param onEmpty called when the queue has no holder and no waiter left. */
  constructor(context: HolderContext, name: string, onEmpty: (queue: LeaseWaitQueue) => void) {
    this.context = context
    this.name = name
    this.onEmpty = onEmpty
  }

  /** The store has refused the attempt and queued it, so new callers must wait behind the others. */
  get isQueuedInStore(): boolean {
    return this.attempt !== undefined && this.attempt.pending === undefined
  }

  get isRequesting(): boolean {
    return this.attempt?.pending !== undefined
  }

  get waiting(): Readonly<Pick<WaiterList, 'size' | 'first'>> {
    return this.waiters
  }

  /** @param triesOnce the store's next response settles it. */
  join(waiter: LeaseWaiter, triesOnce: boolean): void {
    waiter.grantsBefore = this.grants
    this.waiters.push(waiter)
    if (triesOnce) this.markTimedOut(waiter)
    this.acquireIfNeeded()
  }

  promote(signal: AbortSignal): void {
    const waiter = this.waiters.toArray().find((one) => one.signal === signal)
    if (waiter === undefined) return
    this.waiters.delete(waiter)
    this.waiters.unshift(waiter)
  }

  /** Removes a waiter that was cancelled. */
  leave(waiter: LeaseWaiter, reason: unknown): void {
    this.settle([waiter], () => waiter.fail(reason))
  }

  /**
   * Handles a waiter's timeout. The first waiter gets a last try, because a wake-up can be late or lost. The next response also
   * settles any other, if a request is in flight or the store is failing.
   */
  onTimeout(waiter: LeaseWaiter): void {
    const { isRequesting, waiters } = this
    this.reportIfLate(waiter)
    waiter.hasTimeLeft = false
    const getsLastTry = this.attempt !== undefined && waiters.first === waiter
    if (!getsLastTry && !isRequesting && this.failingSinceMs === undefined) {
      this.settle([waiter], refuse)
      return
    }
    this.markTimedOut(waiter)
    this.limitResponse(waiter)
    if (!isRequesting) this.attempt?.wake()
  }

  /** For a waiter whose time is over. A queue that has moved, but not far enough, has more callers than the name can serve. */
  reportIfLate(waiter: LeaseWaiter): void {
    if (this.waiters.size >= overloadWaitersMin && this.grants > waiter.grantsBefore)
      this.context.reportShed('late', this.held, this.waiters.size)
  }

  /** Reports a caller that found this queue full. */
  reportFull(): void {
    this.context.reportShed('full', this.held, this.waiters.size)
  }

  /** Fails a waiter that is unanswered after the grace period. A late grant is withdrawn. */
  limitResponse(waiter: LeaseWaiter): void {
    waiter.timer = scheduleTimeout(this.context.runtime.timers, responseGraceMs, () => {
      const message = `the lease store did not answer the request for "${this.name}" within waitMs`
      this.leave(waiter, new DeadlineExceededError('not-applied', message))
    })
  }

  close(reason: unknown): void {
    this.settle(this.waiters.toArray(), (waiter) => waiter.fail(reason))
  }

  /** A lost lease is not released here, because it ends in the store by itself. */
  onLeaseLost(): void {
    this.held -= 1
    this.acquireIfNeeded()
    this.cleanUpIfEmpty()
  }

  /**
   * Frees the name, or hands it to the next local waiter.
   * @returns `false` if the lease was already gone, and `undefined` if that is unknown.
   */
  release(lease: Lease): Promise<boolean | undefined> {
    const { runtime, store } = this.context
    this.held -= 1
    if (this.waiters.size === 0 || this.attempt !== undefined) {
      this.cleanUpIfEmpty()
      return releaseLease(this.context, lease)
    }
    const attempt = this.newAttempt()
    if (this.yields && runtime.clock.monotonicMs() - this.handoverSinceMs > overtakingMsMax) {
      this.handoverSinceMs = runtime.clock.monotonicMs()
      const released = releaseLease(this.context, lease)
      void this.acquireLoop(
        attempt,
        released.then(() => ({ askAgainInMs: yieldMs })),
      )
      return released
    }
    attempt.needsWithdrawal = true
    // One request releases the lease and asks for the next. If it fails, the release and the attempt are retried separately.
    const response = store.release(lease, this.buildRequest(attempt, true))
    void this.acquireLoop(
      attempt,
      response.then(({ next }) => next ?? { askAgainInMs: 0 }),
    )
    return response.then(
      ({ held }) => held,
      (error: unknown) => releaseLease(this.context, lease, outcomeOf(error) === 'unknown'),
    )
  }

  /** Whether this process must pause now and then, because its handovers could starve the others. */
  private get yields(): boolean {
    return !this.context.fair && !this.context.store.capabilities.preventsStarvation
  }

  private acquireIfNeeded(): void {
    const { sharing, runtime } = this.context
    if (this.attempt !== undefined || this.waiters.size === 0) return
    const isExclusive = !sharing?.capacity && !sharing?.shared
    // Our own holder hands the name over when it releases it.
    if (isExclusive && this.held > 0) return
    if (this.yields) this.handoverSinceMs = runtime.clock.monotonicMs()
    void this.acquireLoop(this.newAttempt())
  }

  private newAttempt(): LeaseAttempt {
    const attempt = new LeaseAttempt(this.context.runtime, this.context.fair)
    this.attempt = attempt
    return attempt
  }

  /** Repeats the request until the lease is granted or no waiter is left. Never rejects. */
  private async acquireLoop(attempt: LeaseAttempt, first?: Promise<LeaseAnswer>): Promise<void> {
    const { clock } = this.context.runtime
    let request = first
    while (this.attempt === attempt) {
      const sentMs = clock.monotonicMs()
      request ??= this.sendRequest(attempt)
      const isSingleTry = request !== first && !attempt.needsWithdrawal
      attempt.pending = request
      let response: LeaseAnswer | { readonly error: unknown }
      try {
        response = await this.context.outage.watch(request)
      } catch (error) {
        response = { error }
      }
      attempt.pending = undefined
      request = undefined
      // The attempt was abandoned meanwhile, and `abandon` cleans up.
      if (this.attempt !== attempt) return
      if ('error' in response) {
        const pauseMs = this.onError(attempt, response.error, sentMs)
        if (this.attempt === attempt) await attempt.waitForRetry(pauseMs)
        continue
      }
      attempt.unknownSinceMs = undefined
      this.failingSinceMs = undefined
      this.context.outage.recovered()
      if (response.lease !== undefined) return this.onGranted(attempt, response.lease)
      this.settle(this.timedOut, refuse)
      // Callers that joined during a single try have no entry in the store's wait queue yet, so nothing would wake them.
      if (this.attempt === attempt && !isSingleTry)
        await attempt.waitForRetry(response.askAgainInMs)
    }
  }

  private sendRequest(attempt: LeaseAttempt): Promise<LeaseAnswer> {
    // A caller that tries only once does not join the store's wait queue.
    attempt.needsWithdrawal ||= this.waiters.size > 1 || this.waiters.first?.isTimedOut === false
    return this.context.store.acquire(this.buildRequest(attempt, attempt.needsWithdrawal))
  }

  private buildRequest(attempt: LeaseAttempt, shouldQueue: boolean): LeaseRequest {
    const { ttlMs, holder, sharing } = this.context
    const { name } = this
    const request: LeaseRequest = shouldQueue
      ? { name, ttlMs, attemptId: attempt.id, holder, line: attempt }
      : { name, ttlMs, attemptId: attempt.id, holder }
    return sharing === undefined ? request : { ...request, ...sharing }
  }

  private onGranted(attempt: LeaseAttempt, lease: Lease): void {
    const nowMs = this.context.runtime.clock.monotonicMs()
    this.attempt = undefined
    if (lease.validUntilMs <= nowMs) {
      // The lease expired before the response arrived. Withdraw it, and continue with a new attempt.
      attempt.needsWithdrawal = true
      attempt.abandon(this.context, this.name)
      const message = `the lease store granted "${this.name}" only after its ttlMs had passed`
      this.settle(this.timedOut, (waiter) =>
        waiter.fail(new DeadlineExceededError('not-applied', message)),
      )
    } else {
      this.held += 1
      this.grants += 1
      const { first } = this.waiters
      if (first !== undefined) {
        this.remove(first)
        first.complete(new ManagedLease(this.context, this, lease, nowMs))
      }
    }
    this.acquireIfNeeded()
    if (this.attempt === undefined) this.settle(this.timedOut, refuse)
  }

  /** @returns how long to pause. */
  private onError(attempt: LeaseAttempt, error: unknown, sentMs: number): number {
    const { runtime, ttlMs } = this.context
    const nowMs = runtime.clock.monotonicMs()
    if (outcomeOf(error) === 'unknown') attempt.unknownSinceMs ??= sentMs
    this.failingSinceMs ??= sentMs
    attempt.failures += 1
    // Only transient errors count as an outage. Any other fails all waiters at once.
    if (isTransient(error)) this.context.outage.failed(error)
    const fail = (waiter: LeaseWaiter): void => waiter.fail(toCallerError(attempt, error))
    const { unknownSinceMs = Number.NEGATIVE_INFINITY } = attempt
    if (!isTransient(error)) {
      this.settle(this.waiters.toArray(), fail)
    } else if (nowMs - this.failingSinceMs >= outageMsMax) {
      this.settle(this.waiters.toArray().filter(hasNoTimeLeft), fail)
    } else if (nowMs - unknownSinceMs >= Math.min(ttlMs, resolveMsMax)) {
      this.settle([...(this.timedOut ?? [])].filter(hasNoTimeLeft), fail)
    }
    return backoffMs(retryBackoff, runtime.random, 'lease-retry', attempt.failures)
  }

  private markTimedOut(waiter: LeaseWaiter): void {
    waiter.isTimedOut = true
    this.timedOut ??= new Set()
    this.timedOut.add(waiter)
  }

  private remove(waiter: LeaseWaiter): boolean {
    this.timedOut?.delete(waiter)
    return this.waiters.delete(waiter)
  }

  private settle(
    waiters: Iterable<LeaseWaiter> | undefined,
    action: (waiter: LeaseWaiter) => void,
  ): void {
    const sizeBefore = this.waiters.size
    for (const waiter of waiters ?? []) {
      const wasWaiting = this.remove(waiter)
      if (wasWaiting) action(waiter)
    }
    if (this.waiters.size < sizeBefore) this.cleanUpIfEmpty()
  }

  private cleanUpIfEmpty(): void {
    if (this.waiters.size > 0) return
    const { attempt } = this
    this.attempt = undefined
    attempt?.abandon(this.context, this.name)
    if (this.held === 0) this.onEmpty(this)
  }
}

const hasNoTimeLeft = (waiter: LeaseWaiter): boolean => !waiter.hasTimeLeft
const refuse = (waiter: LeaseWaiter): void => waiter.complete(undefined)

function toCallerError(attempt: LeaseAttempt, error: unknown): unknown {
  if (attempt.unknownSinceMs === undefined || outcomeOf(error) === 'unknown') return error
  return new OutcomeUnknownError(
    'the lease request may have reached the store, which then became unavailable',
    {
      cause: error,
    },
  )
}
