/**
 * The reverse proxy of one route: it chooses an endpoint for each request, and decides when another one gets it too.
 *
 * A request that has not left may always go elsewhere. One that has left goes again only if it is safe to repeat. Then a
 * silent endpoint is not given up, since it may only be slow: a second attempt runs beside it, and the first response wins.
 */

import type { Observer } from '../../observability/observer.ts'
import { type RetryBudget, retryBudget } from '../../resilience/retry-budget.ts'
import type { ForwardEnd, Forwarded, HttpExchange } from '../../runtime/http/exchange.ts'
import { type Deadline, type Deadlines, deadlines } from '../../runtime/lifecycle/deadlines.ts'
import type { Runtime } from '../../runtime/runtime.ts'
import type { CallResult, Choice } from '../balancing/picker.ts'
import { type Problem, problem } from '../http/problem.ts'
import type { EndpointPool } from './endpoint-pool.ts'
import { forwardingHeaders, type Origin } from './forwarding.ts'

export interface ReverseProxyOptions {
  readonly runtime: Pick<Runtime, 'clock' | 'timers'>
  readonly observer: Pick<Observer, 'count' | 'measure'>
  /** For metrics. */
  readonly route: string
  readonly pool: EndpointPool
  /** Until the response begins. Each attempt has an equal part of it to itself. */
  readonly timeoutMs: number
  /** How many endpoints may get one request. Connections that fail do not count. */
  readonly attemptsMax: number
  readonly idempotent: boolean
  readonly isSticky: boolean
  fail(exchange: HttpExchange, problem: Problem): void
}

interface Shared extends ReverseProxyOptions {
  readonly deadlines: Deadlines
  readonly budget: RetryBudget
}

interface Attempt {
  readonly choice: Choice
  readonly forwarded: Forwarded
  readonly beganMs: number
  /** It has used up its part of the time. */
  isLate: boolean
}

/** Not PUT and DELETE: a first attempt that lands late would undo what the client has written since. */
const safeMethods: ReadonlySet<string> = new Set(['GET', 'HEAD', 'OPTIONS'])
/** Endpoints that one request tries, whether it reaches them or not. */
const triedMax = 20

export function reverseProxy(
  options: ReverseProxyOptions,
): (exchange: HttpExchange, origin: Origin) => void {
  const { runtime } = options
  const shared: Shared = {
    ...options,
    deadlines: deadlines(runtime.clock, runtime.timers, { keepsAlive: true, areFixed: true }),
    // An endpoint that dies fails all that it has at once, so the burst is large.
    budget: retryBudget(runtime, { ratio: 0.5, minPerSecond: 10, burstMax: 4_096 }),
  }
  return (exchange, origin) => new ProxiedRequest(shared, exchange, origin).begin()
}

class ProxiedRequest implements Deadline {
  readonly #shared: Shared
  readonly #exchange: HttpExchange
  readonly #origin: Origin
  /** Those under way. Once a response has begun, only its own. */
  #attempts: readonly Attempt[] = []
  readonly #tried: string[] = []
  /** Attempts that have left and are over: each may have been applied. */
  #lost = 0
  #partsUsed = 0
  /** 0 until a response has begun. */
  #status = 0
  #respondedMs: number | undefined
  atMs = 0
  before: Deadline | undefined
  after: Deadline | undefined

  constructor(shared: Shared, exchange: HttpExchange, origin: Origin) {
    this.#shared = shared
    this.#exchange = exchange
    this.#origin = origin
  }

  begin(): void {
    const { budget, pool, isSticky, runtime } = this.#shared
    const nowMs = runtime.clock.monotonicMs()
    budget.requested()
    this.#exchange.onOver(() => this.#stop())
    this.#wait(nowMs)
    const pinned = isSticky
      ? pool.pinned(this.#exchange.header('cookie'), this.#origin.address)
      : undefined
    const choice = pinned ?? pool.pick(undefined, this.#origin.address)
    if (choice === undefined) this.#giveUp(503, 'unavailable')
    else this.#send(choice, nowMs, isSticky && pinned === undefined)
  }

  /** One part of the time is over, and no response has begun. */
  reached(): void {
    const { attemptsMax, runtime } = this.#shared
    const { isComplete } = this.#exchange
    this.#shared.deadlines.remove(this)
    // An endpoint that waits for a slow client has done nothing wrong.
    for (const attempt of this.#attempts) attempt.isLate = isComplete || !attempt.forwarded.isSent
    if (++this.#partsUsed >= attemptsMax) {
      this.#giveUp(504, 'deadline-exceeded')
      return
    }
    this.#wait(runtime.clock.monotonicMs())
    if (this.#attempts.every(({ isLate }) => isLate)) this.#tryAnother()
  }

  #wait(nowMs: number): void {
    const { deadlines, timeoutMs, attemptsMax } = this.#shared
    this.atMs = nowMs + timeoutMs / attemptsMax
    deadlines.add(this)
  }

  #send(choice: Choice, beganMs: number, pins: boolean): void {
    const { endpoint } = choice
    this.#tried.push(endpoint.id)
    const forwarded = this.#exchange.forward({
      address: endpoint.address,
      headers: forwardingHeaders(this.#exchange.host, this.#origin),
      trace: this.#origin.trace,
      cookie: pins ? this.#shared.pool.cookieFor(endpoint, this.#origin.isSecure) : undefined,
      responded: (status) => this.#responded(attempt, status),
      ended: (end) => this.#ended(attempt, end),
    })
    const attempt: Attempt = { choice, forwarded, beganMs, isLate: false }
    this.#attempts = [...this.#attempts, attempt]
  }

  #tryAnother(): void {
    const { pool, budget, attemptsMax, idempotent, isSticky, runtime, observer, route } =
      this.#shared
    const { method, isReplayable } = this.#exchange
    const sent = this.#lost + this.#attempts.filter(({ forwarded }) => forwarded.isSent).length
    if (sent > 0 && !idempotent && !safeMethods.has(method)) return
    if (!isReplayable || sent >= attemptsMax || this.#tried.length >= triedMax) return
    // A session is in its endpoint: it moves when that fails, not when it is slow.
    if (isSticky && sent > this.#lost) return
    const choice = pool.pick(new Set(this.#tried), this.#origin.address)
    if (choice === undefined) return
    // The same endpoint again only if its connection broke: that may have been an old one of the pool.
    const mayRepeat = sent > 0 && this.#tried.length === 1 && this.#attempts.length === 0
    const isNew = !this.#tried.includes(choice.endpoint.id)
    if (!(isNew || mayRepeat) || (sent > 0 && !budget.tryTake())) {
      choice.finish('cancelled', 0)
      return
    }
    // A connection that is still being made would deliver the request a second time.
    for (const attempt of this.#attempts) if (!attempt.forwarded.isSent) this.#drop(attempt)
    observer.count('gatewayRetries', { route })
    this.#send(choice, runtime.clock.monotonicMs(), isSticky)
  }

  #responded(winner: Attempt, status: number): void {
    const { runtime, observer, route } = this.#shared
    this.#stop(winner)
    this.#status = status
    this.#respondedMs = runtime.clock.monotonicMs()
    observer.measure('gatewayResponseMs', this.#respondedMs - winner.beganMs, { route })
  }

  #ended(attempt: Attempt, end: ForwardEnd): void {
    this.#drop(attempt, end === 'failed' ? end : undefined)
    if (this.#status !== 0) return
    if (end === 'failed') this.#tryAnother()
    if (end === 'too-large') this.#giveUp(413, 'too-large')
    else if (this.#attempts.length === 0) this.#giveUp(502, 'outcome-unknown')
  }

  #resultOf({ isLate }: Attempt): CallResult {
    if (this.#status === 0) return isLate ? 'failed' : 'cancelled'
    return this.#status >= 502 && this.#status <= 504 ? 'failed' : 'succeeded'
  }

  #drop(attempt: Attempt, result = this.#resultOf(attempt)): void {
    this.#attempts = this.#attempts.filter((other) => other !== attempt)
    attempt.forwarded.cancel()
    if (attempt.forwarded.isSent) this.#lost += 1
    const endedMs = this.#respondedMs ?? this.#shared.runtime.clock.monotonicMs()
    attempt.choice.finish(result, endedMs - attempt.beganMs, this.#status >= 500)
  }

  #stop(except?: Attempt): void {
    this.#shared.deadlines.remove(this)
    for (const attempt of this.#attempts) if (attempt !== except) this.#drop(attempt)
  }

  /** With this status if the request has left. Otherwise it was not applied, whatever went wrong. */
  #giveUp(status: number, code: string): void {
    this.#stop()
    const failure =
      this.#lost > 0 ? problem(status, code, 'unknown') : problem(503, 'unavailable', 'not-applied')
    this.#shared.fail(this.#exchange, failure)
  }
}
