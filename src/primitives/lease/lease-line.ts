/**
 * The local wait queue for one name. However many tasks wait here, the process has one entry in the store's wait queue, and
 * one attempt on behalf of the first waiter. A release hands the name to the next local waiter, under a new token, in the same
 * round trip. Ten thousand waiters therefore cost the store no more than one.
 *
 * The order is FIFO within the process. The store decides the order between processes.
 */

import { OutcomeUnknownError, outcomeOf } from '../../errors.ts'
import type { Lease, LeaseAnswer, LeaseRequest } from '../../ports/lease-store.ts'
import { backoffMs } from '../../runtime/backoff.ts'
import type { LeaseTerms } from './contract.ts'
import { KeptLease } from './held-lease.ts'
import { isTransient, LeaseAttempt, releaseLease } from './lease-attempt.ts'
import type { LeaseWaiter } from './lease-waiter.ts'

/** Without `fair`, a name is handed between local waiters for at most this long before other processes get a chance. */
const passMsMax = 100
/** How long the process then yields: enough for another to wake up and send a request. */
const yieldMs = 5
/** How long a timed-out waiter keeps trying to resolve an unknown outcome. */
const settleMsMax = 5_000
/** After the store has failed for this long, all waiters get the error, even those without a time limit. */
const outageMsMax = 10_000
const retryBackoff = { baseMs: 50, capMs: 2_000, jitter: 'equal' } as const

export class LeaseLine {
  readonly name: string
  private readonly terms: LeaseTerms
  private readonly emptied: (line: LeaseLine) => void
  private waiters: LeaseWaiter[] = []
  /** The attempt for the first waiter. An exclusive name needs none while this process holds it. */
  private attempt: LeaseAttempt | undefined
  private held = 0
  /** When other processes last had a chance to acquire the name. */
  private passedSinceMs = 0
  /** The start of the current run of store failures. */
  private failingSinceMs: number | undefined

  /** @param onEmpty called when the queue has no holder and no waiter left. */
  constructor(terms: LeaseTerms, name: string, emptied: (line: LeaseLine) => void) {
    this.terms = terms
    this.name = name
    this.emptied = emptied
  }

  /** The store has refused the attempt and queued it, so new callers must wait behind the others. */
  get isStanding(): boolean {
    return this.attempt !== undefined && this.attempt.asked === undefined
  }

  get waiting(): readonly LeaseWaiter[] {
    return this.waiters
  }

  join(waiter: LeaseWaiter): void {
    this.waiters.push(waiter)
    this.askIfNeeded()
  }

  /** Removes a waiter that was cancelled. */
  leave(waiter: LeaseWaiter, reason: unknown): void {
    const place = this.waiters.indexOf(waiter)
    if (place < 0) return
    this.waiters.splice(place, 1)
    waiter.fail(reason)
    this.tidy()
  }

  /** Handles a waiter's timeout. If its request is in flight or the store is failing, the next response settles it. */
  timeUp(waiter: LeaseWaiter): void {
    const isAsking = this.attempt?.asked !== undefined && this.waiters[0] === waiter
    waiter.isLate = true
    if (isAsking) return
    if (this.failingSinceMs === undefined) this.settle(isLate, refuse)
    else this.attempt?.wake()
  }

  close(reason: unknown): void {
    this.settle(everybody, (waiter) => waiter.fail(reason))
  }

  /** A lost lease is not released here, because it ends in the store by itself. */
  lost(): void {
    this.held -= 1
    this.askIfNeeded()
    this.tidy()
  }

  /**
   * Frees the name, or hands it to the next local waiter.
   * @returns `false` if the lease was already gone.
   */
  release(lease: Lease): Promise<boolean> {
    const { runtime, store, ttlMs, fair } = this.terms
    this.held -= 1
    if (this.waiters.length === 0 || this.attempt !== undefined) {
      this.tidy()
      return releaseLease(runtime, store, lease, ttlMs)
    }
    const attempt = this.newAttempt()
    const nowMs = runtime.clock.monotonicMs()
    if (!fair && nowMs - this.passedSinceMs > passMsMax) {
      this.passedSinceMs = nowMs
      const released = releaseLease(runtime, store, lease, ttlMs)
      void this.pursue(
        attempt,
        released.then(() => ({ askAgainInMs: yieldMs })),
      )
      return released
    }
    attempt.leavesTraces = true
    const answer = store.release(lease, this.requestOf(attempt, true))
    void this.pursue(
      attempt,
      answer.then(({ next }) => next ?? { askAgainInMs: 0 }),
    )
    return answer.then(
      ({ held }) => held,
      () => releaseLease(runtime, store, lease, ttlMs),
    )
  }

  private askIfNeeded(): void {
    const { sharing, runtime } = this.terms
    if (this.attempt !== undefined || this.waiters.length === 0) return
    if (this.held > 0 && !sharing?.capacity && !sharing?.shared) return
    this.passedSinceMs = runtime.clock.monotonicMs()
    void this.pursue(this.newAttempt())
  }

  private newAttempt(): LeaseAttempt {
    const attempt = new LeaseAttempt(this.terms.runtime, this.terms.fair)
    this.attempt = attempt
    return attempt
  }

  /** Repeats the request until the lease is granted or no waiter is left. Never rejects. */
  private async pursue(attempt: LeaseAttempt, first?: Promise<LeaseAnswer>): Promise<void> {
    const { clock } = this.terms.runtime
    let question = first
    while (this.attempt === attempt) {
      const sentMs = clock.monotonicMs()
      question ??= this.ask(attempt)
      attempt.asked = question
      let answer: LeaseAnswer | { readonly error: unknown }
      try {
        answer = await this.terms.outage.watch(question)
      } catch (error) {
        answer = { error }
      }
      attempt.asked = undefined
      question = undefined
      // The attempt was abandoned meanwhile, and `abandon` cleans up.
      if (this.attempt !== attempt) return
      if ('error' in answer) {
        const pauseMs = this.failed(attempt, answer.error, sentMs)
        if (this.attempt === attempt) await attempt.turn(pauseMs)
        continue
      }
      attempt.doubtSinceMs = undefined
      this.failingSinceMs = undefined
      this.terms.outage.recovered()
      if (answer.lease !== undefined) return this.granted(attempt, answer.lease)
      this.settle(isLate, refuse)
      if (this.attempt === attempt) await attempt.turn(answer.askAgainInMs)
    }
  }

  private ask(attempt: LeaseAttempt): Promise<LeaseAnswer> {
    // A caller that tries only once does not join the store's wait queue.
    const wantsPlace = this.waiters.length > 1 || this.waiters[0]?.isLate === false
    attempt.leavesTraces ||= wantsPlace
    return this.terms.store.acquire(this.requestOf(attempt, wantsPlace))
  }

  private requestOf(attempt: LeaseAttempt, wantsPlace: boolean): LeaseRequest {
    const { ttlMs, holder, sharing } = this.terms
    const { name } = this
    const request: LeaseRequest = wantsPlace
      ? { name, ttlMs, attemptId: attempt.id, holder, line: attempt }
      : { name, ttlMs, attemptId: attempt.id, holder }
    return sharing === undefined ? request : { ...request, ...sharing }
  }

  private granted(attempt: LeaseAttempt, lease: Lease): void {
    const { store, runtime } = this.terms
    const nowMs = runtime.clock.monotonicMs()
    this.attempt = undefined
    if (lease.validUntilMs <= nowMs) {
      // The lease expired before the response arrived. Withdraw it, and continue with a new attempt.
      attempt.leavesTraces = true
      attempt.abandon(store, this.name)
      this.settle(isLate, refuse)
    } else {
      this.held += 1
      this.waiters.shift()?.give(new KeptLease(this.terms, this, lease, nowMs))
    }
    this.askIfNeeded()
  }

  /** @returns how long to pause. */
  private failed(attempt: LeaseAttempt, error: unknown, sentMs: number): number {
    const { runtime, ttlMs } = this.terms
    const nowMs = runtime.clock.monotonicMs()
    if (outcomeOf(error) === 'unknown') attempt.doubtSinceMs ??= sentMs
    this.failingSinceMs ??= sentMs
    attempt.failures += 1
    // Only transient errors count as an outage. Any other fails all waiters at once.
    if (isTransient(error)) this.terms.outage.failed(error)
    const fail = (waiter: LeaseWaiter): void => waiter.fail(verdict(attempt, error))
    const { doubtSinceMs = Number.NEGATIVE_INFINITY } = attempt
    if (!isTransient(error) || nowMs - this.failingSinceMs >= outageMsMax) {
      this.settle(everybody, fail)
    } else if (nowMs - doubtSinceMs >= Math.min(ttlMs, settleMsMax)) {
      this.settle(isLate, fail)
    }
    return backoffMs(retryBackoff, runtime.random, 'lease-retry', attempt.failures)
  }

  private settle(
    which: (waiter: LeaseWaiter) => boolean,
    how: (waiter: LeaseWaiter) => void,
  ): void {
    const some = this.waiters.filter(which)
    if (some.length === 0) return
    this.waiters = this.waiters.filter((waiter) => !which(waiter))
    for (const waiter of some) how(waiter)
    this.tidy()
  }

  private tidy(): void {
    if (this.waiters.length > 0) return
    const { attempt } = this
    this.attempt = undefined
    attempt?.abandon(this.terms.store, this.name)
    if (this.held === 0) this.emptied(this)
  }
}

const everybody = (): boolean => true
const isLate = (waiter: LeaseWaiter): boolean => waiter.isLate
const refuse = (waiter: LeaseWaiter): void => waiter.give(undefined)

function verdict(attempt: LeaseAttempt, error: unknown): unknown {
  if (attempt.doubtSinceMs === undefined || outcomeOf(error) === 'unknown') return error
  return new OutcomeUnknownError(
    'the lease request may have reached the store, which then became unavailable',
    {
      cause: error,
    },
  )
}
