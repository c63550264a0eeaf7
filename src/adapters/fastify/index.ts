/**
 * Hooks for Fastify 5: give them to `addHook('onRequest', …)`, or to a route. It imports only Fastify's types.
 */

import type { FastifyReply, FastifyRequest } from 'fastify'
import type { Sessions } from '../../data/sessions/sessions.ts'
import { errorReport } from '../../errors/describe-error.ts'
import type { HoldfastNode } from '../../ports/node.ts'
import type { Codec } from '../../ports/values/codec.ts'
import type { Limiter } from '../../resilience/limiter/limiter.ts'
import type { Idempotency } from '../../transactions/idempotency/idempotency.ts'
import { type DeadlineOptions, deadlineStep } from '../core/deadline.ts'
import type { RequestValues } from '../core/exchange.ts'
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

declare module 'fastify' {
  interface FastifyRequest {
    holdfast: RequestValues<SessionData>
  }
}

export type Hook = (
  request: FastifyRequest,
  reply: FastifyReply,
  done: (error?: Error) => void,
) => void

/** Aborts `request.holdfast.signal` when the client has gone or the time is over, and answers 504. */
export function deadline(options: DeadlineOptions): Hook {
  return callbackMiddleware<FastifyRequest>(deadlineStep(options))
}

/** Answers 429 when the limit of the request's key is used up. */
export function limited(limiter: Limiter, key: (request: FastifyRequest) => string): Hook {
  return callbackMiddleware<FastifyRequest>(limitedStep(limiter, key))
}

/** Reads `Idempotency-Key`, replays responses, and answers 400, 409 and 422 by itself. It needs the body, so it is a `preHandler`. */
export function idempotent(
  idempotency: Idempotency | Idempotency<Codec>,
  options?: IdempotentOptions<FastifyRequest>,
): Hook {
  return callbackMiddleware<FastifyRequest>(idempotentStep(idempotency, options))
}

/** Reads the session's cookie into `request.holdfast.session`. */
export function withSession<Data>(sessions: Sessions<Data>, options?: SessionCookieOptions): Hook {
  return callbackMiddleware<FastifyRequest>(sessionStep(sessions, options))
}

/** Answers `/healthz` and `/readyz`. */
export function health(node: HoldfastNode, options?: HealthOptions): Hook {
  return callbackMiddleware<FastifyRequest>(healthStep(node, options))
}

/** For `setErrorHandler`: answers errors with problem documents (RFC 9457), and logs those of the server. */
export function problems(): (error: unknown, request: FastifyRequest, reply: FastifyReply) => void {
  return (error, request, reply) => {
    if (isHttpError(error)) throw error
    const problem = errorReply(error, request.holdfast ?? {}, request.method)
    if (problem.status >= 500) log(request, error)
    sendReply(reply, problem)
  }
}

function log({ log }: FastifyRequest, error: unknown): void {
  try {
    log.error({ err: error }, 'the request failed')
  } catch {
    // The logger's serializer cannot read it.
    log.error({ err: errorReport(error) }, 'the request failed')
  }
}

/** Makes each request a span, in the trace of its `traceparent`. Put it first. */
export function traced(node: HoldfastNode): Hook {
  return tracedMiddleware(node)
}
