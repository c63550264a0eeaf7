/**
 * The reverse proxy of one route. The retry machine (`retries/retry-machine.ts`) decides on the attempts of each
 * request. `ProxiedRequest` carries out its actions through the methods of `RetryHost`, and turns what happens on the
 * wire into its events.
 *
 * A request has up to three stages:
 *
 * 1. Attempts run, and the client has been sent nothing. Each ends in `#onFailure`, or wins in `#onResponse`.
 * 2. One response streams to the client (`#responding` and `#status` are set). Nothing can be retried any more.
 * 3. `#finish` reports how that response ended, which the endpoint's health and a rollout are judged by.
 *
 * If no attempt has a response to pass on, `#respondWith` sends a problem instead. The client may leave at any stage
 * (`#onOver`).
 *
 * Events come in through `reached` (the timer), `#onOver` (the client), and the callbacks that `send` passes to `forward`:
 * `#declines`, `#onResponse` and `#onEnd`. The machine answers through the protected methods, which `RetryHost` documents.
 * It may do so before `dispatch` returns, so the fields can differ after each `dispatch`.
 */

import { errorMessage } from '../../../core/errors/describe-error.ts'
import type { Repeats } from '../../../core/resilience/executor.ts'
import { retryBudget } from '../../../core/resilience/retry-budget.ts'
import type { ForwardEnd, Forwarded, HttpExchange } from '../../../core/runtime/http/exchange.ts'
import { runIsolated } from '../../../core/runtime/lifecycle/async-context.ts'
import {
  createDeadlines,
  type Deadline,
  type Deadlines,
} from '../../../core/runtime/lifecycle/deadlines.ts'
import type { Choice } from '../balancing/picker.ts'
import type { Problem } from '../http/problem.ts'
import {
  failedBy,
  hasTimedOut,
  isStreamType,
  type ResponseResult,
  resultOfAbandonedBody,
  resultOfHttpStatus,
} from '../http/response-result.ts'
import { isRpc, RpcResponse, rpcTimeoutMs } from '../http/rpc-response.ts'
import { silenceOf } from '../retries/blame.ts'
import { type HostedAttempt, type RetryContext, RetryHost } from '../retries/retry-host.ts'
import {
  type Attempt,
  appliedCount,
  type Failure,
  retryState,
  sentCount,
} from '../retries/retry-protocol.ts'
import { slowEndpoints } from '../retries/slow-endpoints.ts'
import { forwardingHeaders, type Origin } from './forwarding.ts'
import type { ReverseProxyOptions, UpstreamFailure } from './proxy-options.ts'
import {
  broken,
  grpcTrailers,
  overloaded,
  timedOut,
  tooLarge,
  unavailable,
} from './proxy-results.ts'

interface ProxyContext extends ReverseProxyOptions, Pick<RetryContext, 'budget' | 'slow'> {
  readonly deadlines: Deadlines
}

const cancelled: ResponseResult = { result: 'cancelled', isError: false }

export function reverseProxy(
  options: ReverseProxyOptions,
): (exchange: HttpExchange, origin: Origin) => void {
  const { runtime } = options
  const context: ProxyContext = {
    ...options,
    deadlines: createDeadlines(runtime.clock, runtime.timers, { keepsAlive: true, areFixed: true }),
    // The burst is large, because a crashed endpoint fails all its requests at once.
    budget: retryBudget(runtime, { ratio: 0.5, minPerSecond: 10, burstMax: 4_096 }),
    slow: slowEndpoints(),
  }
  return (exchange, origin) => new ProxiedRequest(context, exchange, origin).begin()
}

/** Whether and how a request that has reached an endpoint may be sent to another. */
function repeatsOf({ idempotent, isSticky }: ProxyContext, method: string): Repeats {
  // A sticky session moves only when its endpoint fails, not when it is slow.
  if (idempotent || method === 'GET' || method === 'HEAD' || method === 'OPTIONS')
    return isSticky ? 'in-turn' : 'concurrently'
  // A first attempt that lands late would undo what the client has written since. A response shows that it is over.
  return method === 'PUT' || method === 'DELETE' ? 'if-declined' : 'never'
}

class ProxyAttempt implements HostedAttempt {
  readonly choice: Choice
  readonly forwarded: Forwarded
  readonly #exchange: HttpExchange
  /** Why it has failed. */
  cause: unknown
  /** An HTTP/2 server has refused the stream, which is routine and is not reported. */
  isRefused = false
  /** For gRPC and Connect, once the headers have arrived. */
  response: RpcResponse | undefined
  /** Its response has begun, and is neither a stream nor a WebSocket. */
  isExpectedToEnd = false

  constructor(choice: Choice, forwarded: Forwarded, exchange: HttpExchange) {
    this.choice = choice
    this.forwarded = forwarded
    this.#exchange = exchange
  }

  get isSent(): boolean {
    return this.forwarded.isSent
  }

  get isWaitingForCaller(): boolean {
    return this.forwarded.isSent && !this.#exchange.isComplete
  }

  cancel(): void {
    this.forwarded.cancel()
  }
}

class ProxiedRequest extends RetryHost<ProxyContext, ProxyAttempt> implements Deadline {
  readonly #exchange: HttpExchange
  readonly #origin: Origin
  readonly #isRpc: boolean
  #stickyChoice: Choice | undefined
  /** The attempt whose response is being sent to the client. */
  #responding: Attempt | undefined
  /** 0 until a response has begun. */
  #status = 0
  /** The time until the response began. */
  #tookMs = 0
  /** This and the two links make the request a node in the route's list of deadlines, which saves a timer for each. */
  atMs = 0
  before: Deadline | undefined
  after: Deadline | undefined

  constructor(context: ProxyContext, exchange: HttpExchange, origin: Origin) {
    const { runtime, attemptsMax, timeoutMs } = context
    const nowMs = runtime.clock.monotonicMs()
    const rules = { attemptsMax, repeats: repeatsOf(context, exchange.method), waitForReadyMs: 0 }
    super(context, retryState(rules, nowMs, nowMs + timeoutMs))
    this.#exchange = exchange
    this.#origin = origin
    this.#isRpc = isRpc(exchange)
  }

  begin(): void {
    this.#exchange.onOver(() => this.#onOver())
    const { beganMs, deadlineMs } = this.state
    // An RPC may bring an earlier deadline. NaN, for a request without one, fails the comparison below.
    const callerMs = this.#isRpc ? beganMs + rpcTimeoutMs(this.#exchange) : Number.NaN
    this.start(callerMs < deadlineMs ? callerMs : deadlineMs)
  }

  protected wakeAt(atMs: number | undefined): void {
    this.context.deadlines.remove(this)
    if (atMs === undefined) return
    this.atMs = atMs
    this.context.deadlines.add(this)
  }

  /** Called by the route's deadlines at the time that `wakeAt` has set. */
  reached(nowMs: number): void {
    const { deadlineMs, running } = this.state
    if (nowMs >= deadlineMs) {
      // A short response is held back until it is complete. At the deadline it is passed on as it is, and so wins.
      for (const attempt of running) {
        const hasResponded = this.hosted(attempt).forwarded.commit()
        if (hasResponded) return
      }
    }
    this.#noteConsumed()
    this.dispatch({ type: 'woke' }, nowMs)
  }

  /** Tells the machine if the request's body can no longer be sent again, before it decides on a retry. */
  #noteConsumed(): void {
    if (!this.#exchange.isReplayable) this.dispatch({ type: 'consumed' })
  }

  protected pick(avoided: ReadonlySet<string> | undefined): Choice | undefined {
    const { pool, isSticky, preference } = this.context
    const key = this.#origin.address
    // Only the first pick follows the cookie. A later one avoids the endpoints that were tried.
    if (isSticky && avoided === undefined) {
      this.#stickyChoice = pool.stickyEndpoint(this.#exchange.header('cookie'), key)
      if (this.#stickyChoice !== undefined) return this.#stickyChoice
    }
    const prefers = preference?.({
      key,
      method: this.#exchange.method,
      path: this.#exchange.target,
      header: (name) => this.#exchange.header(name.toLowerCase()),
    })
    if (prefers === undefined) return pool.pick(avoided, key)
    // A context that `prefer` enters would otherwise stay on the connection.
    return runIsolated(() => pool.pick(avoided, key, undefined, prefers))
  }

  protected send(choice: Choice, attempt: Attempt): ProxyAttempt {
    const { upstream, namespace, isSticky, pool, observer, route } = this.context
    const { endpoint } = choice
    const setsAffinity = isSticky && choice !== this.#stickyChoice
    if (attempt.number > 0) observer.count('gatewayRetries', { route })
    const forwarded = this.#exchange.forward({
      address: endpoint.address,
      upstream,
      headers: forwardingHeaders(this.#exchange.host, this.#origin, namespace),
      trace: this.#origin.trace,
      cookie: setsAffinity ? pool.cookieFor(endpoint, this.#origin.isSecure) : undefined,
      inspect: (status, headers, decompress) => {
        if (this.#isRpc) sent.response = new RpcResponse(status, headers, decompress)
        else sent.isExpectedToEnd = status === 200 && !isStreamType(headers['content-type'])
        return sent.response
      },
      responded: (status) => this.#onResponse(attempt, status),
      declines: (status, hasRetryAfter) => this.#declines(attempt, status, hasRetryAfter),
      grpcTrailers,
      ended: (end, cause) => this.#onEnd(attempt, end, cause),
    })
    const sent: ProxyAttempt = new ProxyAttempt(choice, forwarded, this.#exchange)
    return sent
  }

  /**
   * Called with the status of a response, before any of it goes to the client. A 421 or one of `retryStatuses` fails the
   * attempt. The machine may keep such a response in reserve, because the client gets that of the last attempt,
   * whatever its status.
   * @returns whether the response is held back or dropped.
   */
  #declines(attempt: Attempt, status: number, hasRetryAfter: boolean): boolean {
    const isMisdirected = status === 421
    if (!isMisdirected && !this.context.retryStatuses?.has(status)) return false
    // An unfinished upload would go on flowing to an endpoint whose response is kept.
    const isKept = hasRetryAfter && !isMisdirected && this.#exchange.isComplete
    this.#onFailure(attempt, `it answered ${status}`, {
      kind: isMisdirected ? 'misdirected' : 'declined',
      result: resultOfHttpStatus(status),
      keptUntil: isKept ? 'retry-is-sent' : 'retry-begins',
      isFallback: !isMisdirected && !hasRetryAfter,
    })
    // If nothing is retried, the machine has called `deliver` by now, which makes this attempt the responding one.
    return this.#responding !== attempt
  }

  #onFailure(attempt: Attempt, cause: unknown, failure: Failure): void {
    this.hosted(attempt).cause = cause
    this.#noteConsumed()
    this.dispatch({ type: 'failed', attempt: attempt.number, failure })
  }

  /** The response of this attempt has begun to go to the client, which begins stage 2. */
  #onResponse(attempt: Attempt, status: number): void {
    const nowMs = this.nowMs()
    this.#responding = attempt
    this.#status = status
    this.#tookMs = nowMs - attempt.beganMs
    this.dispatch({ type: 'won', attempt: attempt.number }, nowMs)
    this.context.observer.measure('gatewayResponseMs', this.#tookMs, { route: this.context.route })
  }

  /** The exchange with an endpoint has ended: after its response began, in a way that ends the request, or as a failed attempt. */
  #onEnd(attempt: Attempt, end: ForwardEnd, cause: unknown): void {
    const isTooLarge = end === 'too-large'
    const reason = isTooLarge ? 'the request body is over bodyBytesMax' : cause
    const sent = this.hosted(attempt)
    sent.cancel()
    const hasResponseBegun = this.#status !== 0
    if (hasResponseBegun) {
      this.#finish(end === 'failed' ? failedBy(errorMessage(cause)) : this.#resultOf(sent))
      if (end !== 'completed') this.#report([attempt], reason, 'cut-off')
      return
    }
    // No retry helps a body that is too large, nor an attempt that the machine has already chosen to deliver.
    const wasChosen = this.#responding === attempt
    if (isTooLarge || wasChosen) {
      this.dispatch({ type: 'left', departure: 'abort' })
      this.#respondWith(isTooLarge ? tooLarge : broken, reason, [attempt])
      return
    }
    sent.isRefused = end === 'refused'
    // The endpoint may have applied a `broken` request, but not one that is `undelivered` or `refused`.
    const kind = sent.isSent ? 'broken' : 'undelivered'
    this.#onFailure(attempt, reason, {
      kind: sent.isRefused ? 'refused' : kind,
      result: failedBy(errorMessage(cause)),
      // The first connection that breaks may have been a stale one from the pool.
      isFallback: !attempt.isRepeat && sentCount(this.state) <= 1,
    })
  }

  /**
   * The exchange with the client has ended. Unless its response was complete, the client has left. gRPC and Connect
   * send their deadline, which tells a timeout from a cancellation.
   */
  #onOver(): void {
    const exchange = this.#exchange
    const { phase, running, beganMs } = this.state
    const isFinished = phase === 'over' && this.#responding === undefined
    if (isFinished) return
    // A client that was still uploading to a connected endpoint has used up its time itself.
    const wasWaiting =
      exchange.isComplete || running.some((attempt) => !this.hosted(attempt).isSent)
    const isLate =
      this.#isRpc && wasWaiting && hasTimedOut(this.nowMs() - beganMs, rpcTimeoutMs(exchange))
    if (this.#responding !== undefined) {
      this.#onLeftBody(this.hosted(this.#responding), isLate)
      return
    }
    if (isLate) this.context.markFailed(exchange)
    const departure = isLate ? 'timeout' : 'cancel'
    this.dispatch({ type: 'left', departure: this.#isRpc ? departure : 'disconnect' })
  }

  /** The client has left while a response was streaming. @param isLate it left because of its deadline. */
  #onLeftBody(sent: ProxyAttempt, isLate: boolean): void {
    const { response, choice } = sent
    // The status of an RPC comes after its body. With headers alone, the client has had no answer yet.
    const lacksStatus = this.#isRpc && response?.result === undefined
    const isUnanswered = lacksStatus && !response?.hasBody
    if (isUnanswered) {
      if (!isLate) choice.release?.cancelled?.()
      this.#finish(isLate ? failedBy('no response in time') : cancelled)
    } else {
      // Leaving is the ordinary end of an endless stream, and a deadline may be too.
      const hasGivenUp = lacksStatus ? isLate : sent.isExpectedToEnd
      if (hasGivenUp) choice.release?.abandoned?.()
      this.#finish(this.#resultOf(sent))
    }
    sent.cancel()
  }

  /** Judges a response by its status. An unfinished body is judged by whether the endpoint was silent for an attempt's share of the timeout. */
  #resultOf({ response, forwarded, isExpectedToEnd }: ProxyAttempt): ResponseResult {
    const { timeoutMs, attemptsMax } = this.context
    const silentMs = isExpectedToEnd ? forwarded.silentMs : undefined
    if (silentMs !== undefined) return resultOfAbandonedBody(silentMs >= timeoutMs / attemptsMax)
    return response?.result ?? resultOfHttpStatus(this.#status)
  }

  #finish(result: ResponseResult): void {
    this.#responding = undefined
    this.dispatch({ type: 'finished', result, tookMs: result === cancelled ? 0 : this.#tookMs }, 0)
    if (result.isError) this.context.markFailed(this.#exchange)
  }

  protected report(attempt: Attempt): void {
    const { cause = silenceOf(attempt, this.nowMs()), isRefused } = this.hosted(attempt)
    if (!isRefused) this.#report([attempt], cause, 'retried')
  }

  protected refuse(): void {
    this.context.fail(this.#exchange, overloaded)
  }

  protected isServed(winner: Attempt): boolean {
    const { result, cause } =
      this.hosted(winner).response?.result ?? resultOfHttpStatus(this.#status)
    return result === 'succeeded' && cause === undefined
  }

  /** A user's own balancer can throw. */
  protected guarded(action: () => void): void {
    try {
      action()
    } catch (error) {
      this.dispatch({ type: 'left', departure: 'abort' })
      this.#respondWith(broken, error, [])
    }
  }

  /** No retry follows, so the client gets the best failed attempt: its response if that was kept, or else a problem. */
  protected deliver(attempt: Attempt): void {
    const { best, unreported: latest = attempt } = this.state
    const { cause } = this.hosted(latest)
    const hasKeptResponse = best?.keptUntil !== undefined
    if (!hasKeptResponse) {
      this.#respondWith(broken, cause, [latest])
      return
    }
    this.#responding = attempt
    // `commit` returns `false` if `#declines` is deciding about this very response. It passes once `#declines` returns.
    const wasHeldBack = this.hosted(attempt).forwarded.commit()
    if (wasHeldBack && latest !== attempt) this.#report([latest], cause, this.#status)
  }

  /** @param silent the attempts that had not answered when the time ran out. */
  protected fail(isTimeout: boolean, silent: readonly Attempt[]): void {
    const [first] = silent
    const { unreported } = this.state
    if (isTimeout) this.#respondWith(timedOut, first && silenceOf(first, this.nowMs()), silent)
    else if (unreported === undefined) this.#respondWith(broken, this.context.noEndpoint, [])
    else this.#respondWith(broken, this.hosted(unreported).cause, [unreported])
  }

  /** Responds with this problem if the request may have been applied. Otherwise it responds with 503, `not-applied`. */
  #respondWith(ifApplied: Problem, cause: unknown, attempts: readonly Attempt[]): void {
    const problem = appliedCount(this.state) > 0 ? ifApplied : unavailable
    this.#responding = undefined
    this.#report(attempts, cause, problem.status)
    this.context.fail(this.#exchange, problem)
  }

  #report(attempts: readonly Attempt[], cause: unknown, next: UpstreamFailure['next']): void {
    const addresses = attempts.map((attempt) => this.hosted(attempt).choice.endpoint.address)
    this.context.report(this.#exchange, {
      endpoint: addresses.join(', ') || undefined,
      cause,
      next,
    })
  }
}
