/**
 * Middleware for Hono. It imports only Hono's types.
 */

import type { Context, MiddlewareHandler } from 'hono'
import type { Sessions } from '../../data/sessions/sessions.ts'
import { httpServerSpan } from '../../observability/tracing/conventions.ts'
import { requireNode } from '../../ports/arguments.ts'
import type { HoldfastNode } from '../../ports/node.ts'
import type { Codec } from '../../ports/values/codec.ts'
import type { Limiter } from '../../resilience/limiter/limiter.ts'
import type { Idempotency } from '../../transactions/idempotency/idempotency.ts'
import { type DeadlineOptions, deadlineStep } from '../core/deadline.ts'
import type { RequestValues } from '../core/exchange.ts'
import { type HealthOptions, healthStep } from '../core/health.ts'
import { type IdempotentOptions, idempotentStep } from '../core/idempotent.ts'
import { limitedStep } from '../core/limited.ts'
import { type SessionCookieOptions, sessionStep } from '../core/session.ts'
import { middleware, replaceError, servedRequest } from './exchange.ts'

export type { RequestValues } from '../core/exchange.ts'
export type { RequestSession } from '../core/session.ts'

type Providing<Name extends keyof RequestValues, Data = unknown> = MiddlewareHandler<{
  Variables: Pick<RequestValues<Data>, Name>
}>

/** Aborts `c.get('signal')` when the client has gone or the time is over, and answers 504. */
export function deadline(options: DeadlineOptions): Providing<'signal'> {
  return middleware(deadlineStep(options))
}

/** Answers 429 when the limit of the request's key is used up. */
export function limited(limiter: Limiter, key: (context: Context) => string): MiddlewareHandler {
  return middleware(limitedStep(limiter, key))
}

/** Reads `Idempotency-Key`, replays responses, and answers 400, 409 and 422 by itself. Put it after authentication. */
export function idempotent(
  idempotency: Idempotency | Idempotency<Codec>,
  options?: IdempotentOptions<Context>,
): Providing<'requestId' | 'signal'> {
  return middleware(idempotentStep(idempotency, options))
}

/** Reads the session's cookie into `c.get('session')`. */
export function withSession<Data>(
  sessions: Sessions<Data>,
  options?: SessionCookieOptions,
): Providing<'session', Data> {
  return middleware(sessionStep(sessions, options))
}

/** Answers `/healthz` and `/readyz`. */
export function health(node: HoldfastNode, options?: HealthOptions): MiddlewareHandler {
  return middleware(healthStep(node, options))
}

/** Answers errors with problem documents (RFC 9457). Put it first. Hono's `onError` still sees and logs them. */
export function problems(): MiddlewareHandler {
  return async (context, next) => {
    await next()
    replaceError(context)
  }
}

/** Makes each request a span, in the trace of its `traceparent`. Put it first. */
export function traced(node: HoldfastNode): MiddlewareHandler {
  requireNode(node)
  return (context, next) =>
    httpServerSpan(node.observer, servedRequest(context), async () => {
      await next()
      return { status: context.res.status, route: context.req.routePath }
    })
}
