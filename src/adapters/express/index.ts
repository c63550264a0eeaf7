/**
 * Middleware for Express 5. It imports only Express's types.
 */

import type { ErrorRequestHandler, Request, RequestHandler } from 'express'
import type { Sessions } from '../../data/sessions/sessions.ts'
import { errorReport } from '../../errors/describe-error.ts'
import type { HoldfastNode } from '../../ports/node.ts'
import type { Codec } from '../../ports/values/codec.ts'
import type { Limiter } from '../../resilience/limiter/limiter.ts'
import type { Idempotency } from '../../transactions/idempotency/idempotency.ts'
import { type DeadlineOptions, deadlineStep } from '../core/deadline.ts'
import type { ExchangeState, RequestValues } from '../core/exchange.ts'
import { type HealthOptions, healthStep } from '../core/health.ts'
import { type IdempotentOptions, idempotentStep } from '../core/idempotent.ts'
import { limitedStep } from '../core/limited.ts'
import { callbackMiddleware, sendReply } from '../core/node-exchange.ts'
import { errorReply, isHttpError } from '../core/problems.ts'
import { type SessionCookieOptions, sessionStep } from '../core/session.ts'
import { tracedMiddleware } from '../core/traced.ts'

export type { RequestValues } from '../core/exchange.ts'
export type { RequestSession } from '../core/session.ts'

/** Add your fields to this interface, and `request.holdfast.session` has their types. */
export interface SessionData extends Record<string, unknown> {}

declare global {
  namespace Express {
    interface Request {
      holdfast: RequestValues<SessionData>
    }
  }
}

/** Aborts `request.holdfast.signal` when the client has gone or the time is over, and answers 504. */
export function deadline(options: DeadlineOptions): RequestHandler {
  return callbackMiddleware<Request>(deadlineStep(options))
}

/** Answers 429 when the limit of the request's key is used up. */
export function limited(limiter: Limiter, key: (request: Request) => string): RequestHandler {
  return callbackMiddleware<Request>(limitedStep(limiter, key))
}

/** Reads `Idempotency-Key`, replays responses, and answers 400, 409 and 422 by itself. Put it after authentication and the body parser. */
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

/** Answers `/healthz` and `/readyz`. */
export function health(node: HoldfastNode, options?: HealthOptions): RequestHandler {
  return callbackMiddleware<Request>(healthStep(node, options))
}

/** Answers errors with problem documents (RFC 9457). Put it after the routes. Like Express, it prints server errors. */
export function problems(): ErrorRequestHandler {
  return (error, request, response, next) => {
    const state: ExchangeState = request.holdfast ?? {}
    // After a deadline Express would close the connection, which may serve the next request by now.
    if (!state.isAnswered && (response.headersSent || isHttpError(error))) return next(error)
    const reply = errorReply(error, state, request.method)
    const isPrinted = reply.status === 500 || (reply.status > 500 && !state.isAnswered)
    // biome-ignore lint/suspicious/noConsole: Express has no logger, and its own handler prints here.
    if (isPrinted && request.app.get('env') !== 'test') console.error(errorReport(error))
    sendReply(response, reply)
  }
}

/** Makes each request a span, in the trace of its `traceparent`. Put it first. */
export function traced(node: HoldfastNode): RequestHandler {
  return tracedMiddleware(node)
}
