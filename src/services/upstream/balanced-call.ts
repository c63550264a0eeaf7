/**
 * The attempts of one call of an upstream. An attempt that was not delivered can always go to another endpoint. One that was
 * delivered is repeated only if the call allows it, and within the retry budget.
 *
 * A silent endpoint may only be slow. So after its share of the timeout the call is hedged, and the first answer wins.
 *
 * A call that fails again is itself the likely fault, so only its first failure counts. Otherwise an endpoint that the balancer
 * avoids would get little but such retries, fail them all, and never recover.
 */
import { errorMessage } from '../../errors/describe-error.ts'
import { afterPossibleEffect } from '../../errors/inner-outcome.ts'
import { DeadlineExceededError, UnavailableError } from '../../errors.ts'
import type { Observer, Span } from '../../observability/observer.ts'
import type { Repeats } from '../../resilience/executor.ts'
import type { RetryBudget } from '../../resilience/retry-budget.ts'
import type { Timer } from '../../runtime/clock.ts'
import type { Sending } from '../../runtime/http/client.ts'
import { isTimeout, onAbort } from '../../runtime/lifecycle/shared-signal.ts'
import type { Runtime } from '../../runtime/runtime.ts'
import type { Choice, EndpointFilter } from '../balancing/picker.ts'
import { noEndpoint } from '../endpoint.ts'
import type { EndpointPool } from '../health/endpoint-pool.ts'
import type { Preference } from '../health/preference.ts'
import type { ResponseResult } from '../http/response-result.ts'
import { sliceCount } from '../http/timeout-slices.ts'

export interface CallContext {
  readonly runtime: Pick<Runtime, 'clock' | 'timers' | 'random' | 'network'>
  readonly observer: Observer
  readonly service: string
  /** Where the endpoints are looked up. */
  readonly origin: string | undefined
  readonly pool: EndpointPool
  readonly preference: Preference | undefined
  readonly budget: RetryBudget
  readonly attemptsMax: number
  readonly stopped: AbortSignal
  /** An endpoint was unreachable or none is listed, so the list may be stale. */
  recheck(): void
}

export interface CallScope {
  readonly span: Span
  /** Monotonic. */
  readonly deadlineMs: number
}

export interface CallPlan<Result> {
  readonly key: string | undefined
  readonly prefers: EndpointFilter | undefined
  readonly signal: AbortSignal | undefined
  /** Whether it may be delivered again: once the earlier attempt has ended, or even while that one is running. */
  readonly repeats: Repeats
  /** It must not throw, nor call `ended` before it has returned. */
  begin(choice: Choice, attempt: number, ended: (end: AttemptEnd<Result>) => void): Sending
  abortError(isSent: boolean): unknown
}

export type AttemptEnd<Result> = ResponseResult & {
  /** `streaming`: an answer whose body is still to come. The plan finishes the choice. */
  readonly kind: 'undelivered' | 'broken' | 'answered' | 'streaming'
  /** Describes a failure. */
  readonly cause?: string
} & ({ readonly value: Result } | { readonly error: unknown })

interface Attempt {
  readonly choice: Choice
  readonly sending: Sending
  readonly beganMs: number
  /** An earlier attempt was delivered. */
  readonly isRepeat: boolean
  /** It has used up its share of the timeout. */
  isLate: boolean
}

/** How long a call waits for an endpoint that it can reach, as in `client`. */
const waitForReadyMs = 1_000
/** Endpoints that a call tries without a pause. */
const triedMax = 20

export function balancedCall<Result>(
  context: CallContext,
  scope: CallScope,
  plan: CallPlan<Result>,
): Promise<Result> {
  return new Promise((resolve, reject) =>
    new BalancedCall(context, scope, plan, { resolve, reject }).begin(),
  )
}

interface Caller<Result> {
  resolve(result: Result): void
  reject(error: unknown): void
}

class BalancedCall<Result> {
  readonly #context: CallContext
  readonly #scope: CallScope
  readonly #plan: CallPlan<Result>
  readonly #caller: Caller<Result>
  readonly #beganMs: number
  readonly #subscriptions: (() => void)[] = []
  #running: readonly Attempt[] = []
  #tried: string[] = []
  #attempts = 0
  /** Attempts that have ended, and may have taken effect. */
  #delivered = 0
  /** The failure that the caller gets unless a later attempt does better. */
  #last: { readonly attempt: Attempt; readonly end: AttemptEnd<Result> } | undefined
  #timer: Timer | undefined

  constructor(
    context: CallContext,
    scope: CallScope,
    plan: CallPlan<Result>,
    caller: Caller<Result>,
  ) {
    this.#context = context
    this.#scope = scope
    this.#plan = plan
    this.#caller = caller
    this.#beganMs = this.#nowMs()
  }

  begin(): void {
    const { stopped, budget } = this.#context
    const { signal, abortError } = this.#plan
    if (signal?.aborted) throw abortError(false)
    stopped.throwIfAborted()
    this.#subscriptions.push(onAbort(stopped, () => this.#fail(stopped.reason)))
    if (signal !== undefined) {
      this.#subscriptions.push(
        onAbort(signal, () => {
          if (isTimeout(signal)) this.#markTimedOut()
          this.#fail(abortError(this.#sentCount() > 0))
        }),
      )
    }
    budget.requested()
    this.#guarded(() => this.#beginRound())
  }

  #nowMs(): number {
    return this.#context.runtime.clock.monotonicMs()
  }

  /** A user's own balancer can throw. */
  #guarded(step: () => void): void {
    try {
      step()
    } catch (error) {
      this.#fail(error)
    }
  }

  #schedule(delayMs: number, step: () => void): void {
    const leftMs = Math.max(0, this.#scope.deadlineMs - this.#nowMs())
    this.#timer?.cancel()
    this.#timer = this.#context.runtime.timers.schedule(Math.ceil(Math.min(delayMs, leftMs)), () =>
      this.#guarded(delayMs < leftMs ? step : () => this.#expire()),
    )
  }

  #sentCount(): number {
    return this.#delivered + this.#running.filter(({ sending }) => sending.isSent).length
  }

  #beginRound(): void {
    this.#tried = []
    if (this.#nowMs() >= this.#scope.deadlineMs) return void this.#expire()
    const choice = this.#context.pool.pick(undefined, this.#plan.key, undefined, this.#plan.prefers)
    if (choice !== undefined) return void this.#send(choice)
    this.#context.recheck()
    this.#pauseOrGiveUp()
  }

  #send(choice: Choice): void {
    const beganMs = this.#nowMs()
    const isRepeat = this.#sentCount() > 0
    if (isRepeat) choice.release?.skip?.()
    this.#tried.push(choice.endpoint.id)
    const sending = this.#plan.begin(choice, ++this.#attempts, (end) =>
      this.#guarded(() => this.#onEnd(attempt, end)),
    )
    const attempt: Attempt = { choice, sending, beganMs, isRepeat, isLate: false }
    this.#running = [...this.#running, attempt]
    this.#awaitShare()
  }

  #awaitShare(): void {
    const { attemptsMax } = this.#context
    this.#schedule((this.#scope.deadlineMs - this.#beganMs) / sliceCount(attemptsMax), () => {
      if (attemptsMax === 1 && this.#sentCount() > 0) return this.#awaitShare()
      for (const attempt of this.#running) attempt.isLate = !attempt.sending.isWaitingForCaller
      const late = this.#running.at(-1)
      const isBlocked = late?.sending.isSent && this.#plan.repeats !== 'concurrently'
      const choice = isBlocked ? undefined : this.#nextChoice(true)
      if (!isBlocked && choice === undefined) late?.choice.release?.unhedged?.()
      if (late === undefined || choice === undefined) return this.#awaitShare()
      this.#report(late, this.#silenceOf(late))
      // A connection that is still being made would deliver the request a second time.
      if (!late.sending.isSent) this.#drop(late, undefined)
      this.#send(choice)
    })
  }

  #silenceOf({ sending, beganMs }: Attempt): string {
    const missing = sending.isWaitingForCaller
      ? 'end of the upload'
      : sending.isSent
        ? 'response'
        : 'connection'
    return `no ${missing} within ${Math.round(this.#nowMs() - beganMs)} ms`
  }

  #mayRepeat(): boolean {
    if (this.#nowMs() >= this.#scope.deadlineMs) return false
    const sent = this.#sentCount()
    return sent === 0 || (this.#plan.repeats !== 'never' && sent < this.#context.attemptsMax)
  }

  /** An ejected endpoint may have recovered, or may hang. It does not delay the answer of one that usually works. */
  #isWorthTrying(id: string): boolean {
    const { pool } = this.#context
    const state = pool.stateOf(id)
    if (state !== 'ejected') return state === 'healthy' || state === 'warming'
    const last = this.#last
    return (
      last?.end.kind !== 'answered' || pool.reasonOf(last.attempt.choice.endpoint.id) !== undefined
    )
  }

  /** @param isOptional the call has an answer or may still get one. */
  #nextChoice(isOptional: boolean): Choice | undefined {
    const { pool } = this.#context
    if (!this.#mayRepeat() || this.#tried.length >= triedMax) return undefined
    const choice = pool.pick(new Set(this.#tried), this.#plan.key, undefined, this.#plan.prefers)
    if (choice === undefined) return undefined
    const { id } = choice.endpoint
    const isUseful = !this.#tried.includes(id) && (!isOptional || this.#isWorthTrying(id))
    if (isUseful && (this.#sentCount() === 0 || this.#takeBudget())) return choice
    choice.finish('cancelled', 0)
    return undefined
  }

  #takeBudget(): boolean {
    const { budget, observer, service } = this.#context
    if (budget.tryTake()) return true
    observer.count('upstreamRetriesDenied', { service })
    return false
  }

  #onEnd(attempt: Attempt, end: AttemptEnd<Result>): void {
    if (!this.#running.includes(attempt)) return
    this.#running = this.#running.filter((other) => other !== attempt)
    const { kind, result, isError, cause } = end
    if (end.isUnavailable || (result === 'failed' && kind === 'undelivered'))
      attempt.choice.release?.unavailable?.()
    if (attempt.isRepeat && result === 'failed' && kind !== 'undelivered')
      attempt.choice.finish('cancelled', 0)
    else if (kind !== 'streaming')
      attempt.choice.finish(result, this.#nowMs() - attempt.beganMs, isError, cause)
    if (kind === 'undelivered') this.#context.recheck()
    else this.#delivered += 1
    const kept = this.#last?.end.kind ?? 'undelivered'
    if (result !== 'failed' || kind === 'answered' || kind === kept || kept === 'undelivered') {
      this.#last?.attempt.sending.cancel(undefined)
      this.#last = { attempt, end }
    }
    if (result !== 'failed') {
      // An attempt that had less time than the winner has shown nothing.
      for (const { choice, beganMs, isLate } of this.#running) {
        if (beganMs > attempt.beganMs) choice.finish('cancelled', 0)
        else if (isLate) choice.release?.overtaken?.()
      }
      return void this.#settle()
    }
    const choice = this.#nextChoice(this.#last?.end.kind === 'answered' || this.#running.length > 0)
    if (choice !== undefined) this.#send(choice)
    else if (this.#running.length > 0 || !this.#pauseOrGiveUp()) return
    this.#report(attempt, cause)
  }

  /** No other endpoint is left, but one that has not answered may be restarting. @returns whether the call goes on. */
  #pauseOrGiveUp(): boolean {
    const kind = this.#last?.end.kind
    const hasTime =
      this.#nowMs() < this.#beganMs + waitForReadyMs ||
      (kind === 'broken' && this.#attempts < this.#context.attemptsMax)
    const goesOn =
      hasTime &&
      kind !== 'answered' &&
      this.#mayRepeat() &&
      (this.#delivered === 0 || this.#takeBudget())
    if (goesOn) {
      const baseMs = Math.min(200, 10 * 2 ** this.#attempts)
      this.#schedule(baseMs * (1 + this.#context.runtime.random.fraction('upstream-backoff')), () =>
        this.#beginRound(),
      )
    } else this.#settle()
    return goesOn
  }

  #report({ choice }: Attempt, error: string | undefined): void {
    const { observer, service } = this.#context
    observer.count('upstreamRetries', { service })
    observer.event('upstreamCallRetried', { service, endpoint: choice.endpoint.address, error })
  }

  /** A later attempt has had only a part of the time. */
  #markTimedOut(): void {
    const [first] = this.#running
    if (first !== undefined && this.#attempts === 1)
      first.isLate = !first.sending.isWaitingForCaller
  }

  #expire(): void {
    const [first] = this.#running
    this.#markTimedOut()
    if (this.#last?.end.kind === 'answered') return void this.#settle()
    const cause = first
      ? `${first.choice.endpoint.address}: ${this.#silenceOf(first)}`
      : (this.#last?.end.cause ?? 'no endpoint was called')
    const outcome = this.#sentCount() > 0 ? 'unknown' : 'not-applied'
    this.#fail(
      new DeadlineExceededError(
        outcome,
        `the call of "${this.#context.service}" timed out (${cause})`,
      ),
    )
  }

  #settle(): void {
    const { service } = this.#context
    if (this.#last === undefined)
      return void this.#fail(new UnavailableError(noEndpoint(`"${service}"`, this.#context.origin)))
    const { attempt, end } = this.#last
    const { address } = attempt.choice.endpoint
    const hasOthers = this.#sentCount() > 1
    this.#scope.span.set('holdfast.endpoint', address)
    this.#stop(undefined)
    if ('value' in end) this.#caller.resolve(end.value)
    else if (end.kind === 'undelivered') {
      const message = `"${service}" cannot be reached at ${address}: ${errorMessage(end.error)}`
      this.#caller.reject(new UnavailableError(message, { cause: end.error, details: { address } }))
    } else this.#caller.reject(hasOthers ? afterPossibleEffect(end.error) : end.error)
  }

  #fail(error: unknown): void {
    this.#caller.reject(this.#sentCount() > 0 ? afterPossibleEffect(error) : error)
    this.#last?.attempt.sending.cancel(error)
    for (const { choice, sending, isRepeat } of this.#running)
      if (isRepeat && sending.isSent) choice.finish('cancelled', 0)
    this.#stop(error)
  }

  #stop(reason: unknown): void {
    this.#timer?.cancel()
    this.#scope.span.set('holdfast.attempt', this.#attempts)
    for (const unsubscribe of this.#subscriptions) unsubscribe()
    for (const attempt of this.#running) this.#drop(attempt, reason)
  }

  #drop(attempt: Attempt, reason: unknown): void {
    const { choice, sending, beganMs, isLate } = attempt
    this.#running = this.#running.filter((other) => other !== attempt)
    const tookMs = sending.isWaitingForCaller ? 0 : this.#nowMs() - beganMs
    if (!isLate) choice.release?.cancelled?.()
    choice.finish(isLate ? 'failed' : 'cancelled', tookMs, isLate, this.#silenceOf(attempt))
    sending.cancel(reason)
  }
}
