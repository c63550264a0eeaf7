/**
 * One call of an upstream. The retry machine (`retries/retry-machine.ts`) decides on its attempts, and the plan makes
 * them. `BalancedCall` connects the two through the methods of `RetryHost`, and settles the caller's promise.
 *
 * The error that the caller gets has the outcome `unknown` if any attempt may have taken effect, whatever the last one
 * says.
 */
import { errorMessage } from '../../../core/errors/describe-error.ts'
import {
  DeadlineExceededError,
  LimitExceededError,
  UnavailableError,
} from '../../../core/errors/errors.ts'
import { afterPossibleEffect } from '../../../core/errors/inner-outcome.ts'
import type { Observer, Span } from '../../../core/observability/observer.ts'
import type { Repeats } from '../../../core/resilience/executor.ts'
import { discard } from '../../../core/resilience/responses.ts'
import type { Timer } from '../../../core/runtime/clock.ts'
import type { Sending } from '../../../core/runtime/http/client.ts'
import { isTimeout, onAbort } from '../../../core/runtime/lifecycle/shared-signal.ts'
import type { Runtime } from '../../../core/runtime/runtime.ts'
import type { Choice, EndpointFilter } from '../balancing/picker.ts'
import { noEndpoint } from '../endpoint.ts'
import type { EndpointPool } from '../health/endpoint-pool.ts'
import type { Preference } from '../health/preference.ts'
import type { ResponseResult } from '../http/response-result.ts'
import { silenceOf } from '../retries/blame.ts'
import { type HostedAttempt, type RetryContext, RetryHost } from '../retries/retry-host.ts'
import { type Attempt, appliedCount, type Failure, retryState } from '../retries/retry-protocol.ts'

export interface CallContext extends RetryContext {
  readonly runtime: Pick<Runtime, 'clock' | 'timers' | 'random' | 'network'>
  readonly observer: Observer
  readonly service: string
  /** Where the endpoints are looked up. */
  readonly origin: string | undefined
  readonly pool: EndpointPool
  readonly preference: Preference | undefined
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
  readonly repeats: Repeats
  /** It must not throw, nor call `ended` before it has returned. */
  begin(choice: Choice, attempt: number, ended: (end: AttemptEnd<Result>) => void): Sending
  abortError(isSent: boolean): unknown
}

export type AttemptEnd<Result> = ResponseResult & {
  /** `streaming`: an answer whose body is still to come. The plan finishes the choice. */
  readonly kind: 'undelivered' | 'broken' | 'misdirected' | 'answered' | 'streaming'
  readonly pushbackMs?: number | undefined
  /** Describes a failure. */
  readonly cause?: string
} & ({ readonly value: Result } | { readonly error: unknown })

/** How long a call waits for an endpoint that it can reach, as in `client`. */
const waitForReadyMs = 1_000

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

class SentAttempt<Result> implements HostedAttempt {
  readonly choice: Choice
  readonly #sending: Sending
  readonly #call: { readonly failure: unknown }
  end: AttemptEnd<Result> | undefined

  constructor(choice: Choice, sending: Sending, call: { readonly failure: unknown }) {
    this.choice = choice
    this.#sending = sending
    this.#call = call
  }

  get isSent(): boolean {
    return this.#sending.isSent
  }

  get isWaitingForCaller(): boolean {
    return this.#sending.isWaitingForCaller
  }

  cancel(): void {
    if (this.end !== undefined && 'value' in this.end) discard(this.end.value)
    this.#sending.cancel(this.#call.failure)
  }
}

class BalancedCall<Result> extends RetryHost<CallContext, SentAttempt<Result>> {
  readonly #span: Span
  readonly #plan: CallPlan<Result>
  readonly #caller: Caller<Result>
  readonly #subscriptions: (() => void)[] = []
  #timer: Timer | undefined
  /** The reason that cancelled attempts get. */
  failure: unknown

  constructor(
    context: CallContext,
    { span, deadlineMs }: CallScope,
    plan: CallPlan<Result>,
    caller: Caller<Result>,
  ) {
    const rules = { attemptsMax: context.attemptsMax, repeats: plan.repeats, waitForReadyMs }
    super(context, retryState(rules, context.runtime.clock.monotonicMs(), deadlineMs))
    this.#span = span
    this.#plan = plan
    this.#caller = caller
  }

  begin(): void {
    const { stopped } = this.context
    const { signal, abortError } = this.#plan
    if (signal?.aborted) throw abortError(false)
    stopped.throwIfAborted()
    this.#subscriptions.push(onAbort(stopped, () => this.#leave(() => stopped.reason)))
    if (signal !== undefined)
      this.#subscriptions.push(onAbort(signal, () => this.#leave(abortError, isTimeout(signal))))
    this.guarded(() => this.start())
  }

  /** A user's own balancer can throw. */
  protected guarded(action: () => void): void {
    try {
      action()
    } catch (error) {
      this.#leave(() => error)
    }
  }

  #leave(errorOf: (isSent: boolean) => unknown, isTimeout = false): void {
    const nowMs = this.nowMs()
    this.observe(nowMs)
    this.#reject(errorOf(appliedCount(this.state) > 0))
    this.dispatch({ type: 'left', departure: isTimeout ? 'timeout' : 'abort' }, nowMs)
  }

  protected pick(avoided: ReadonlySet<string> | undefined): Choice | undefined {
    const choice = this.context.pool.pick(avoided, this.#plan.key, undefined, this.#plan.prefers)
    if (choice === undefined) this.context.recheck()
    return choice
  }

  protected send(choice: Choice, attempt: Attempt): SentAttempt<Result> {
    const sending = this.#plan.begin(choice, attempt.number + 1, (end) =>
      this.guarded(() => this.#onEnd(attempt, end)),
    )
    return new SentAttempt(choice, sending, this)
  }

  protected wakeAt(atMs: number | undefined): void {
    this.#timer?.cancel()
    if (atMs === undefined) return
    this.#timer = this.context.runtime.timers.schedule(
      Math.max(0, Math.ceil(atMs - this.nowMs())),
      () => this.guarded(() => this.dispatch({ type: 'woke' }, Math.max(atMs, this.nowMs()))),
    )
  }

  #onEnd(attempt: Attempt, end: AttemptEnd<Result>): void {
    const { number, beganMs } = attempt
    if (!this.state.running.includes(attempt)) return void ('value' in end && discard(end.value))
    this.hosted(attempt).end = end
    if (end.kind === 'undelivered') this.context.recheck()
    if (end.result === 'failed')
      return void this.dispatch({ type: 'failed', attempt: number, failure: failureOf(end) })
    this.dispatch({ type: 'won', attempt: number })
    if (end.kind !== 'streaming')
      this.dispatch({ type: 'finished', result: end, tookMs: this.nowMs() - beganMs })
    this.#settle(attempt, appliedCount(this.state) > 0)
  }

  protected report(attempt: Attempt, isRetried: boolean): void {
    if (!isRetried) return
    const { observer, service } = this.context
    const { choice, end } = this.hosted(attempt)
    const error = end === undefined ? silenceOf(attempt, this.nowMs()) : end.cause
    observer.count('upstreamRetries', { service })
    observer.event('upstreamCallRetried', { service, endpoint: choice.endpoint.address, error })
  }

  protected override onBudgetDenied(): void {
    this.context.observer.count('upstreamRetriesDenied', { service: this.context.service })
  }

  protected refuse(retryAfterMs: number): void {
    const message = `"${this.context.service}" is overloaded, and this call could not finish in time`
    this.#reject(new LimitExceededError(message, { details: { retryAfterMs } }))
  }

  protected isServed(winner: Attempt): boolean {
    const { end } = this.hosted(winner)
    return end?.result === 'succeeded' && end.cause === undefined
  }

  protected deliver(attempt: Attempt): void {
    this.#settle(attempt, appliedCount(this.state) > Number(attempt.isSent))
  }

  protected fail(isTimeout: boolean, [silent]: readonly Attempt[]): void {
    const { service, origin } = this.context
    const missing = noEndpoint(`"${service}"`, origin)
    if (!isTimeout) return void this.#reject(new UnavailableError(missing))
    const { best } = this.state
    const cause = silent
      ? `${this.hosted(silent).choice.endpoint.address}: ${silenceOf(silent, this.nowMs())}`
      : (best?.result.cause ?? missing)
    const outcome = appliedCount(this.state) > 0 ? 'unknown' : 'not-applied'
    this.#reject(
      new DeadlineExceededError(outcome, `the call of "${service}" timed out (${cause})`),
    )
  }

  /** @param hasOthers another attempt may have taken effect. */
  #settle(attempt: Attempt, hasOthers: boolean): void {
    const sent = this.hosted(attempt)
    const end = sent.end as AttemptEnd<Result>
    const { address } = sent.choice.endpoint
    this.#span.set('holdfast.endpoint', address)
    this.#stop()
    if ('value' in end) return void this.#caller.resolve(end.value)
    const message = `"${this.context.service}" cannot be reached at ${address}: ${errorMessage(end.error)}`
    const error =
      end.kind === 'undelivered'
        ? new UnavailableError(message, { cause: end.error, details: { address } })
        : end.error
    this.#caller.reject(hasOthers ? afterPossibleEffect(error) : error)
  }

  #reject(error: unknown): void {
    this.failure = error
    this.#stop()
    this.#caller.reject(appliedCount(this.state) > 0 ? afterPossibleEffect(error) : error)
  }

  #stop(): void {
    this.#span.set('holdfast.attempt', this.state.attempts)
    for (const unsubscribe of this.#subscriptions) unsubscribe()
  }
}

function failureOf(end: AttemptEnd<unknown>): Failure {
  const { kind, pushbackMs } = end
  if (kind === 'undelivered' || kind === 'broken') return { kind, result: end }
  // A 421 says that nothing was applied, which a later attempt can make false.
  if (kind === 'misdirected') return { kind, result: end, keptUntil: 'retry-is-sent' }
  return { kind: 'declined', result: end, keptUntil: 'end', pushbackMs }
}
