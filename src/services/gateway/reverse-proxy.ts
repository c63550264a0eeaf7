/**
 * The reverse proxy of one route. It chooses an endpoint for each request, and decides on retries.
 *
 * A request that was not sent can always go to another endpoint. One that was sent is retried only if it is safe to repeat. A
 * silent endpoint may only be slow, so such a retry is hedged: both attempts run, and the first response wins.
 */

import { errorMessage } from '../../errors/describe-error.ts'
import { type RetryBudget, retryBudget } from '../../resilience/retry-budget.ts'
import type { ForwardEnd, HttpExchange } from '../../runtime/http/exchange.ts'
import { runIsolated } from '../../runtime/lifecycle/async-context.ts'
import {
  createDeadlines,
  type Deadline,
  type Deadlines,
} from '../../runtime/lifecycle/deadlines.ts'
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
import { sliceCount } from '../http/timeout-slices.ts'
import { forwardingHeaders, type Origin } from './forwarding.ts'
import type { ReverseProxyOptions, UpstreamFailure } from './proxy-options.ts'
import {
  type Attempt,
  abandoned,
  broken,
  grpcTrailers,
  ignored,
  late,
  timedOut,
  tooLarge,
  unanswered,
  unavailable,
} from './proxy-results.ts'

interface ProxyContext extends ReverseProxyOptions {
  readonly deadlines: Deadlines
  readonly budget: RetryBudget
}

/** Not PUT and DELETE: a first attempt that lands late would undo what the client has written since. */
const safeMethods: ReadonlySet<string> = new Set(['GET', 'HEAD', 'OPTIONS'])
/** A response shows that the attempt is over, so PUT and DELETE may follow it (RFC 9110, section 9.2.2). */
const idempotentMethods: ReadonlySet<string> = new Set([...safeMethods, 'PUT', 'DELETE'])
/** The server has not processed the request, so any method may go to another one (RFC 9110, section 15.5.20). */
const misdirected = 421
/** Endpoints that one request tries, whether it reaches them or not. */
const triedMax = 20
/** After so many refused HTTP/2 streams, a request avoids each further endpoint that refuses it. */
const refusalsMax = 10

export function reverseProxy(
  options: ReverseProxyOptions,
): (exchange: HttpExchange, origin: Origin) => void {
  const { runtime } = options
  const shared: ProxyContext = {
    ...options,
    deadlines: createDeadlines(runtime.clock, runtime.timers, { keepsAlive: true, areFixed: true }),
    // The burst is large, because a crashed endpoint fails all its requests at once.
    budget: retryBudget(runtime, { ratio: 0.5, minPerSecond: 10, burstMax: 4_096 }),
  }
  return (exchange, origin) => new ProxiedRequest(shared, exchange, origin).begin()
}

class ProxiedRequest implements Deadline {
  readonly #shared: ProxyContext
  readonly #exchange: HttpExchange
  readonly #origin: Origin
  /** The attempts in flight. Once a response has begun, only its attempt remains. */
  #attempts: readonly Attempt[] = []
  readonly #tried: string[] = []
  /** The number of attempts that were sent and have ended. Each may have been applied. */
  #abandoned = 0
  /** Those of them that ended with 421 or a status in `retryStatuses`. */
  #declined = 0
  /** Those that ended with 421, and so were not applied. */
  #misdirected = 0
  /** An endpoint that may get the request once more, if no other can be reached. */
  #fallback: string | undefined
  /** An attempt that was declined with `Retry-After`. The client gets its response if no later one is sent. */
  #kept: Attempt | undefined
  #refusals = 0
  #slicesUsed = 0
  #beganMs = 0
  readonly #isRpc: boolean
  /** 0 until a response has begun. */
  #status = 0
  #respondedMs: number | undefined
  atMs = 0
  before: Deadline | undefined
  after: Deadline | undefined

  constructor(shared: ProxyContext, exchange: HttpExchange, origin: Origin) {
    this.#shared = shared
    this.#exchange = exchange
    this.#origin = origin
    this.#isRpc = isRpc(exchange)
  }

  begin(): void {
    const { budget, pool, isSticky, runtime } = this.#shared
    const nowMs = runtime.clock.monotonicMs()
    budget.requested()
    this.#beganMs = nowMs
    this.#exchange.onOver(() => this.#onOver())
    this.#armDeadline(nowMs)
    const stickyEndpoint = isSticky
      ? pool.stickyEndpoint(this.#exchange.header('cookie'), this.#origin.address)
      : undefined
    const choice = stickyEndpoint ?? this.#pick()
    if (choice === undefined) this.#fail(unavailable, this.#shared.noEndpoint)
    else this.#send(choice, nowMs, isSticky && stickyEndpoint === undefined)
  }

  /** Called when a slice of the timeout has passed and no response has begun. */
  reached(): void {
    const { attemptsMax, timeoutMs, runtime } = this.#shared
    const { isComplete } = this.#exchange
    this.#shared.deadlines.remove(this)
    const slices = sliceCount(attemptsMax)
    const isLast = ++this.#slicesUsed >= slices
    if (attemptsMax === 1 && !isLast && this.#sentCount() > 0)
      return void this.#armDeadline(runtime.clock.monotonicMs())
    // An endpoint that waits for a slow client has done nothing wrong.
    for (const attempt of this.#attempts) attempt.isLate = isComplete || !attempt.forwarded.isSent
    const waiting = this.#attempts
    const isSent = waiting.some(({ forwarded }) => forwarded.isSent)
    const missing = isSent
      ? isComplete
        ? 'no response'
        : 'the upload did not end'
      : 'no connection'
    const cause = `${missing} within ${Math.round((this.#slicesUsed * timeoutMs) / slices)} ms`
    if (isLast) {
      if (waiting.some(({ forwarded }) => forwarded.commit())) return
      this.#fail(timedOut, cause, waiting)
      return
    }
    this.#armDeadline(runtime.clock.monotonicMs())
    if (waiting.every(({ isLate }) => isLate) && this.#tryAnother()) {
      this.#report(waiting, cause, 'retried')
    }
  }

  #pick(tried?: ReadonlySet<string>): Choice | undefined {
    const key = this.#origin.address
    const prefers = this.#shared.preference?.({
      key,
      method: this.#exchange.method,
      path: this.#exchange.target,
      header: (name) => this.#exchange.header(name.toLowerCase()),
    })
    const { pool } = this.#shared
    if (prefers === undefined) return pool.pick(tried, key)
    // A context that `prefer` enters would otherwise stay on the connection.
    return runIsolated(() => pool.pick(tried, key, undefined, prefers))
  }

  #armDeadline(nowMs: number): void {
    const { deadlines, timeoutMs, attemptsMax } = this.#shared
    this.atMs = nowMs + timeoutMs / sliceCount(attemptsMax)
    deadlines.add(this)
  }

  #send(choice: Choice, beganMs: number, setsAffinity: boolean): void {
    const { endpoint } = choice
    const isRepeat = this.#sentCount() > 0
    if (isRepeat) choice.release?.skip?.()
    this.#tried.push(endpoint.id)
    const forwarded = this.#exchange.forward({
      address: endpoint.address,
      upstream: this.#shared.upstream,
      headers: forwardingHeaders(this.#exchange.host, this.#origin, this.#shared.namespace),
      trace: this.#origin.trace,
      cookie: setsAffinity
        ? this.#shared.pool.cookieFor(endpoint, this.#origin.isSecure)
        : undefined,
      inspect: (status, headers, decompress) => {
        if (this.#isRpc) attempt.response = new RpcResponse(status, headers, decompress)
        else attempt.isExpectedToEnd = status === 200 && !isStreamType(headers['content-type'])
        return attempt.response
      },
      responded: (status) => this.#onResponse(attempt, status),
      declines: (status, hasRetryAfter) => this.#declines(attempt, status, hasRetryAfter),
      grpcTrailers,
      ended: (end, cause) => this.#onEnd(attempt, end, cause),
    })
    const attempt: Attempt = { choice, forwarded, beganMs, isRepeat, isLate: false }
    this.#attempts = [...this.#attempts, attempt]
  }

  #sentCount(): number {
    return this.#abandoned + this.#attempts.filter(({ forwarded }) => forwarded.isSent).length
  }

  /** @returns whether another attempt has begun. */
  #tryAnother(): boolean {
    const { idempotent, isSticky } = this.#shared
    const { method } = this.#exchange
    const sent = this.#sentCount()
    if (sent > this.#declined && !idempotent && !safeMethods.has(method)) return false
    // A sticky session moves only when its endpoint fails, not when it is slow.
    if (isSticky && sent > this.#abandoned) return false
    const choice = this.#nextChoice(false) ?? this.#takeFallback()
    if (choice !== undefined) this.#retry(choice)
    else this.#attempts.at(-1)?.choice.release?.unhedged?.()
    return choice !== undefined
  }

  #takeFallback(): Choice | undefined {
    if (this.#fallback === undefined || this.#attempts.length > 0) return undefined
    const others = this.#tried.filter((id) => id !== this.#fallback)
    this.#fallback = undefined
    return this.#nextChoice(false, others)
  }

  /** @param mayRepeat an avoided endpoint will do if there is no other. */
  #nextChoice(mayRepeat: boolean, avoided = this.#tried): Choice | undefined {
    const { budget, attemptsMax } = this.#shared
    const sent = this.#sentCount()
    if (!this.#exchange.isReplayable || sent >= attemptsMax) return undefined
    if (this.#tried.length >= triedMax) return undefined
    const choice = this.#pick(new Set(avoided))
    if (choice === undefined) return undefined
    const isNew = !avoided.includes(choice.endpoint.id)
    if ((isNew || mayRepeat) && (sent === 0 || budget.tryTake())) return choice
    choice.finish('cancelled', 0)
    return undefined
  }

  #retry(choice: Choice): void {
    const { isSticky, runtime, observer, route } = this.#shared
    // A connection that is still being made would deliver the request a second time.
    for (const attempt of this.#attempts) if (!attempt.forwarded.isSent) this.#drop(attempt)
    observer.count('gatewayRetries', { route })
    this.#send(choice, runtime.clock.monotonicMs(), isSticky)
  }

  /** The client gets the response of the last attempt, whatever its status. */
  #declines(attempt: Attempt, status: number, hasRetryAfter: boolean): boolean {
    const { retryStatuses, idempotent } = this.#shared
    if (status !== misdirected) {
      if (!retryStatuses?.has(status)) return false
      if (!idempotent && !idempotentMethods.has(this.#exchange.method)) return false
    }
    const mayRepeat = status !== misdirected && !hasRetryAfter
    this.#fallback = mayRepeat ? attempt.choice.endpoint.id : undefined
    const choice = this.#nextChoice(mayRepeat)
    if (choice === undefined && this.#attempts.length === 1) return false
    this.#declined += 1
    if (status === misdirected) this.#misdirected += 1
    // An unfinished upload would go on flowing to that endpoint.
    const isKept = hasRetryAfter && status !== misdirected && this.#exchange.isComplete
    this.#keep(isKept ? attempt : undefined)
    this.#drop(attempt, resultOfHttpStatus(status))
    this.#report([attempt], `it answered ${status}`, 'retried')
    if (choice !== undefined) this.#retry(choice)
    return true
  }

  #keep(attempt: Attempt | undefined): void {
    this.#kept?.forwarded.cancel()
    this.#kept = attempt
  }

  #onResponse(winner: Attempt, status: number): void {
    const { runtime, observer, route } = this.#shared
    this.#keep(undefined)
    for (const attempt of this.#attempts) {
      // An attempt that had less time than the winner has shown nothing.
      if (attempt.beganMs > winner.beganMs) this.#drop(attempt, ignored)
      else if (attempt !== winner) attempt.choice.release?.overtaken?.()
    }
    this.#stop(winner)
    this.#status = status
    this.#respondedMs = runtime.clock.monotonicMs()
    observer.measure('gatewayResponseMs', this.#respondedMs - winner.beganMs, { route })
  }

  #onEnd(attempt: Attempt, end: ForwardEnd, cause: unknown): void {
    if (attempt === this.#kept) return void this.#keep(undefined)
    if (end === 'failed') this.#drop(attempt, failedBy(errorMessage(cause)))
    else this.#drop(attempt, end === 'refused' ? ignored : undefined)
    if (end === 'completed' || (end === 'refused' && this.#resend(attempt))) return
    // The first connection that breaks may have been a stale one from the pool.
    if (attempt.forwarded.isSent)
      this.#fallback = this.#abandoned === 1 ? attempt.choice.endpoint.id : undefined
    const reason = end === 'too-large' ? 'the request body is over bodyBytesMax' : cause
    if (this.#status !== 0) this.#report([attempt], reason, 'cut-off')
    else if (end === 'too-large') this.#fail(tooLarge, reason, [attempt])
    else if (this.#tryAnother() || this.#attempts.length > 0) {
      this.#report([attempt], reason, 'retried')
    } else this.#fail(broken, reason, [attempt])
  }

  /** A healthy endpoint refuses streams whenever it renews a connection, so the request starts over. */
  #resend({ choice: { endpoint } }: Attempt): boolean {
    if (++this.#refusals > refusalsMax || !this.#exchange.isReplayable) return false
    const { pool, isSticky } = this.#shared
    this.#tried.splice(this.#tried.lastIndexOf(endpoint.id), 1)
    const sticky =
      isSticky && this.#tried.length === 0
        ? pool.stickyEndpoint(this.#exchange.header('cookie'), this.#origin.address)
        : undefined
    const choice = sticky ?? this.#nextChoice(true)
    if (choice !== undefined) this.#retry(choice)
    return choice !== undefined
  }

  /** gRPC and Connect send their deadline, which tells a timeout from a cancellation. */
  #onOver(): void {
    const { runtime, markFailed } = this.#shared
    const exchange = this.#exchange
    this.#keep(undefined)
    for (const attempt of this.#isRpc ? this.#attempts : []) {
      const { response, forwarded } = attempt
      if (response?.result !== undefined) continue
      const isLate =
        (exchange.isComplete || !forwarded.isSent) &&
        hasTimedOut(runtime.clock.monotonicMs() - this.#beganMs, rpcTimeoutMs(exchange))
      // Leaving is the ordinary end of an endless stream, and a deadline may be too.
      attempt.isExpectedToEnd = isLate
      if (response?.hasBody) continue
      if (isLate) markFailed(exchange)
      else attempt.choice.release?.cancelled?.()
      this.#drop(attempt, isLate ? late : ignored)
    }
    const [{ choice, isExpectedToEnd } = {}] = this.#attempts
    if (isExpectedToEnd && this.#status !== 0) choice?.release?.abandoned?.()
    this.#stop()
  }

  #report(attempts: readonly Attempt[], cause: unknown, next: UpstreamFailure['next']): void {
    const endpoint = attempts.map(({ choice }) => choice.endpoint.address).join(', ') || undefined
    this.#shared.report(this.#exchange, { endpoint, cause, next })
  }

  #resultOf({ isLate, response, forwarded, isExpectedToEnd }: Attempt): ResponseResult {
    if (this.#status === 0)
      return isLate
        ? late
        : this.#exchange.isOver && this.#exchange.isComplete
          ? unanswered
          : abandoned
    const { timeoutMs, attemptsMax } = this.#shared
    const silentMs = isExpectedToEnd && !this.#isRpc ? forwarded.silentMs : undefined
    if (silentMs !== undefined) return resultOfAbandonedBody(silentMs >= timeoutMs / attemptsMax)
    return response?.result ?? resultOfHttpStatus(this.#status)
  }

  #drop(attempt: Attempt, judged = this.#resultOf(attempt)): void {
    this.#attempts = this.#attempts.filter((other) => other !== attempt)
    if (attempt !== this.#kept) {
      attempt.forwarded.cancel()
      if (attempt.forwarded.isSent) this.#keep(undefined)
    }
    if (attempt.forwarded.isSent) this.#abandoned += 1
    const endedMs = this.#respondedMs ?? this.#shared.runtime.clock.monotonicMs()
    const { result, isError, cause } = judged
    const { choice, isRepeat, forwarded, beganMs } = attempt
    const isIgnored = judged === ignored || (isRepeat && forwarded.isSent && result === 'failed')
    if (!isIgnored && result === 'cancelled') choice.release?.cancelled?.()
    if (judged.isUnavailable || (result === 'failed' && !forwarded.isSent))
      choice.release?.unavailable?.()
    if (isIgnored) choice.finish('cancelled', 0)
    else choice.finish(result, endedMs - beganMs, isError, cause)
    if (isError && this.#status !== 0) this.#shared.markFailed(this.#exchange)
  }

  #stop(except?: Attempt): void {
    this.#shared.deadlines.remove(this)
    for (const attempt of this.#attempts) if (attempt !== except) this.#drop(attempt)
  }

  /** Responds with this problem if the request may have been applied. Otherwise it responds with 503, `not-applied`. */
  #fail(ifSent: Problem, cause: unknown, attempts: readonly Attempt[] = []): void {
    this.#stop()
    const kept = this.#kept
    if (kept !== undefined) {
      this.#kept = undefined
      // The response has already counted for its endpoint.
      kept.choice = { endpoint: kept.choice.endpoint, finish() {} }
      this.#attempts = [kept]
      kept.forwarded.commit()
      return void this.#report(attempts, cause, this.#status)
    }
    const failure = this.#abandoned > this.#misdirected ? ifSent : unavailable
    this.#report(attempts, cause, failure.status)
    this.#shared.fail(this.#exchange, failure)
  }
}
