/**
 * Middleware for Hono.
 */

import type { Context, MiddlewareHandler } from 'hono'
import { httpServerSpan } from '../../core/observability/tracing/conventions.ts'
import { requireFunction, requireNode } from '../../core/options/arguments.ts'
import type { HoldfastNode } from '../../core/ports/node.ts'
import type { Limiter } from '../../core/resilience/limiter/limiter.ts'
import type { Codec } from '../../core/values/codec.ts'
import type { Sessions } from '../../features/stores/sessions/sessions.ts'
import type { Idempotency } from '../../features/transactions/idempotency/idempotency.ts'
import {
  type ClientAddressOptions,
  requireAddressOptions,
  resolveAddress,
} from '../core/client-address.ts'
import { type DeadlineOptions, deadlineStep } from '../core/deadline.ts'
import type { RequestValues } from '../core/exchange.ts'
import { type HealthOptions, healthStep } from '../core/health.ts'
import { type IdempotentOptions, idempotentStep } from '../core/idempotent.ts'
import { type LimitKey, limitedStep } from '../core/limited.ts'
import { type SessionCookieOptions, sessionStep } from '../core/session.ts'
import { peerOf, replaceError, servedRequest, toMiddleware, watchRoute } from './exchange.ts'

export type { ClientAddressOptions } from '../core/client-address.ts'
export type { RequestValues } from '../core/exchange.ts'
export type { RequestSession } from '../core/request-session.ts'

type Providing<Name extends keyof RequestValues, Data = unknown> = MiddlewareHandler<{
  Variables: Pick<RequestValues<Data>, Name>
}>

/**
 * Request timeout: answers 504 if no response has begun within `timeoutMs`. Aborts `c.get('signal')` then, and when the
 * client disconnects.
 */
export function deadline(options: DeadlineOptions): Providing<'signal'> {
  return toMiddleware(deadlineStep(options))
}

/**
 * Rate limit: counts the request against the limit of its key, sets the rate limit headers, and answers 429 when the limit
 * is used up. Without a key function, the key is the client address (the /64 network for IPv6).
 */
export function limited(limiter: Limiter, key?: LimitKey<Context>): MiddlewareHandler {
  return toMiddleware(limitedStep(limiter, key, peerOf))
}

/**
 * Returns the IP address of the client, without a port and in one spelling.
 *
 * @example
 * import { clientAddress } from 'holdfast/hono'
 * import { Hono } from 'hono'
 *
 * new Hono().get('/ip', (c) => c.text(clientAddress(c, { proxyHops: 1 })))
 */
export function clientAddress(context: Context, options?: ClientAddressOptions): string {
  requireFunction('req.header of the context', context?.req?.header)
  requireAddressOptions('clientAddress', options)
  return resolveAddress(peerOf(context), options)
}

/**
 * Implements the `Idempotency-Key` header: stores the response before it is sent, and replays it to retries. Answers 400
 * without a key, 409 while the first request is in progress, and 422 for a reused key. After a 5xx response or a crash the
 * handler runs again. Put it after authentication.
 */
export function idempotent(
  idempotency: Idempotency | Idempotency<Codec>,
  options?: IdempotentOptions<Context>,
): Providing<'keep' | 'requestId' | 'signal'> {
  return toMiddleware(idempotentStep(idempotency, options))
}

/** Reads the session's cookie into `c.get('session')`. */
export function withSession<Data>(
  sessions: Sessions<Data>,
  options?: SessionCookieOptions,
): Providing<'session', Data> {
  return toMiddleware(sessionStep(sessions, options))
}

/**
 * Liveness and readiness probes: `/healthz` answers 200 until the node has stopped, and `/readyz` between `node.start()`
 * and `node.stop()`. Neither queries an engine.
 *
 * @example
 * import { health } from 'holdfast/hono'
 * import { Hono } from 'hono'
 *
 * const app = new Hono()
 * app.use(health(node))
 */
export function health(node: HoldfastNode, options?: HealthOptions): MiddlewareHandler {
  return toMiddleware(healthStep(node, options))
}

/** Answers errors with problem documents (RFC 9457). Put it first. Hono's `onError` still sees and logs them. */
export function problems(): MiddlewareHandler {
  return async (context, next) => {
    await next()
    await replaceError(context)
  }
}

/**
 * Records a server span for each request, and continues the trace of its `traceparent` header. Put it first.
 *
 * @example
 * import { traced } from 'holdfast/hono'
 * import { Hono } from 'hono'
 *
 * const app = new Hono()
 * app.use(traced(node))
 */
export function traced(node: HoldfastNode): MiddlewareHandler {
  requireNode(node)
  return (context, next) =>
    httpServerSpan(node.observer, servedRequest(context), async () => {
      const route = watchRoute(context)
      await next()
      return { status: context.res.status, route: route() }
    })
}
