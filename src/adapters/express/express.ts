/**
 * Middleware for Express 5. It imports only Express's types.
 */

import type { ErrorRequestHandler, Request, RequestHandler } from 'express'
import { errorReport } from '../../core/errors/describe-error.ts'
import type { HoldfastNode } from '../../core/ports/node.ts'
import type { Limiter } from '../../core/resilience/limiter/limiter.ts'
import type { Codec } from '../../core/values/codec.ts'
import type { Sessions } from '../../features/stores/sessions/sessions.ts'
import type { Idempotency } from '../../features/transactions/idempotency/idempotency.ts'
import { nodePeer } from '../core/client-address.ts'
import { type DeadlineOptions, deadlineStep } from '../core/deadline.ts'
import type { ExchangeState, RequestValues } from '../core/exchange.ts'
import { type HealthOptions, healthStep } from '../core/health.ts'
import { type IdempotentOptions, idempotentStep } from '../core/idempotent.ts'
import { type LimitKey, limitedStep } from '../core/limited.ts'
import { callbackMiddleware, sendReply } from '../core/node-exchange.ts'
import { errorReply, isHttpError } from '../core/problems.ts'
import { type SessionCookieOptions, sessionStep } from '../core/session.ts'
import { tracedMiddleware } from '../core/traced.ts'

export { type ClientAddressOptions, clientAddress } from '../core/client-address.ts'
export type { RequestValues } from '../core/exchange.ts'
export type { RequestSession } from '../core/request-session.ts'

/** Add your fields to this interface, and `request.holdfast.session` has their types. */
export interface SessionData extends Record<string, unknown> {}

declare global {
  namespace Express {
    interface Request {
      holdfast: RequestValues<SessionData>
    }
  }
}

/**
 * Request timeout: answers 504 if no response has begun within `timeoutMs`. Aborts `request.holdfast.signal` then, and
 * when the client disconnects.
 */
export function deadline(options: DeadlineOptions): RequestHandler {
  return callbackMiddleware<Request>(deadlineStep(options))
}

/**
 * Rate limit: counts the request against the limit of its key, sets the rate limit headers, and answers 429 when the limit
 * is used up. Without a key function, the key is the client address (the /64 network for IPv6).
 */
export function limited(limiter: Limiter, key?: LimitKey<Request>): RequestHandler {
  return callbackMiddleware<Request>(limitedStep<Request>(limiter, key, nodePeer))
}

/**
 * Implements the `Idempotency-Key` header: stores the response before it is sent, and replays it to retries. Answers 400
 * without a key, 409 while the first request is in progress, and 422 for a reused key. After a 5xx response or a crash the
 * handler runs again. Put it after authentication.
 */
export function idempotent(
  idempotency: Idempotency | Idempotency<Codec>,
  options?: IdempotentOptions<Request>,
): RequestHandler {
  return callbackMiddleware<Request>(idempotentStep(idempotency, options))
}

/** Reads the session's cookie into `request.holdfast.session`. */
export function withSession<Data>(
  sessions: Sessions<Data>,
  options?: SessionCookieOptions,
): RequestHandler {
  return callbackMiddleware<Request>(sessionStep(sessions, options))
}

/**
 * Liveness and readiness probes: `/healthz` answers 200 until the node has stopped, and `/readyz` between `node.start()`
 * and `node.stop()`. Neither queries an engine.
 *
 * @example
 * import { health } from 'holdfast/express'
 * import express from 'express'
 *
 * const app = express()
 * app.use(health(node))
 */
export function health(node: HoldfastNode, options?: HealthOptions): RequestHandler {
  return callbackMiddleware<Request>(healthStep(node, options))
}

/** Answers errors with problem documents (RFC 9457). Put it after the routes. Like Express, it prints server errors. */
export function problems(): ErrorRequestHandler {
  return (error, request, response, next) => {
    const state: ExchangeState = request.holdfast ?? {}
    // After a deadline Express would close the connection, which may serve the next request by now.
    if (!state.hasResponded && (response.headersSent || isHttpError(error))) return next(error)
    const reply = errorReply(error, state, request)
    const isPrinted = reply.status === 500 || (reply.status > 500 && !state.hasResponded)
    // biome-ignore lint/suspicious/noConsole: Express has no logger, and its own handler prints here.
    if (isPrinted && request.app.get('env') !== 'test') console.error(errorReport(error))
    sendReply(response, reply)
  }
}

/**
 * Records a server span for each request, and continues the trace of its `traceparent` header. Put it first.
 *
 * @example
 * import { traced } from 'holdfast/express'
 * import express from 'express'
 *
 * const app = express()
 * app.use(traced(node))
 */
export function traced(node: HoldfastNode): RequestHandler {
  return tracedMiddleware(node)
}
