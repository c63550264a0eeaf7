/**
 * What the reverse proxy of a route is given, and what it reports.
 */
import type { Observer } from '../../../core/observability/observer.ts'
import type { HttpExchange, HttpUpstream } from '../../../core/runtime/http/exchange.ts'
import type { Runtime } from '../../../core/runtime/runtime.ts'
import type { Preference } from '../health/preference.ts'
import type { Problem } from '../http/problem.ts'
import type { ServiceQueue } from '../retries/service-queue.ts'
import type { StickyPool } from './sticky-pool.ts'

export interface ReverseProxyOptions {
  readonly runtime: Pick<Runtime, 'clock' | 'timers' | 'random'>
  readonly observer: Pick<Observer, 'count' | 'measure'>
  /** For metrics. */
  readonly route: string
  readonly pool: StickyPool
  readonly queue: ServiceQueue
  readonly preference?: Preference | undefined
  readonly upstream?: HttpUpstream | undefined
  readonly namespace?: string | undefined
  /** What is reported if the pool is empty. */
  readonly noEndpoint: string
  /** The time until the response begins. */
  readonly timeoutMs: number
  /** How many endpoints may get one request. Connections that fail do not count. */
  readonly attemptsMax: number
  readonly idempotent: boolean
  readonly isSticky: boolean
  /** Statuses after which an idempotent request is sent again. */
  readonly retryStatuses?: ReadonlySet<number> | undefined
  fail(exchange: HttpExchange, problem: Problem): void
  /** The client got a server error from the endpoint, or its deadline passed. */
  markFailed(exchange: HttpExchange): void
  /** Is called once for each failure. */
  report(exchange: HttpExchange, failure: UpstreamFailure): void
}

export interface UpstreamFailure {
  /** Absent if there was none to try. */
  readonly endpoint?: string | undefined
  readonly cause: unknown
  /** What the client gets: another attempt, half a response, or this status. */
  readonly next: 'retried' | 'cut-off' | number
}
