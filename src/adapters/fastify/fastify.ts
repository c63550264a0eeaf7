/**
 * Hooks for Fastify 5: give them to `addHook('onRequest', …)`, or to a route. Of Fastify it imports only types.
 */

import process from 'node:process'
import type { FastifyReply, FastifyRequest } from 'fastify'
import { errorReport } from '../../core/errors/describe-error.ts'
import type { HoldfastNode } from '../../core/ports/node.ts'
import type { Limiter } from '../../core/resilience/limiter/limiter.ts'
import type { Codec } from '../../core/values/codec.ts'
import type { Sessions } from '../../features/stores/sessions/sessions.ts'
import type { Idempotency } from '../../features/transactions/idempotency/idempotency.ts'
import { nodePeer } from '../core/client-address.ts'
import { type DeadlineOptions, deadlineStep } from '../core/deadline.ts'
import type { RequestValues } from '../core/exchange.ts'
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

/**
 * Request timeout: answers 504 if no response has begun within `timeoutMs`. Aborts `request.holdfast.signal` then, and
 * when the client disconnects.
 */
export function deadline(options: DeadlineOptions): Hook {
  return callbackMiddleware<FastifyRequest>(deadlineStep(options))
}

/**
 * Rate limit: counts the request against the limit of its key, sets the rate limit headers, and answers 429 when the limit
 * is used up. Without a key function, the key is the client address (the /64 network for IPv6).
 */
export function limited(limiter: Limiter, key?: LimitKey<FastifyRequest>): Hook {
  return callbackMiddleware<FastifyRequest>(limitedStep<FastifyRequest>(limiter, key, nodePeer))
}

/**
 * Implements the `Idempotency-Key` header: stores the response before it is sent, and replays it to retries. Answers 400
 * without a key, 409 while the first request is in progress, and 422 for a reused key. After a 5xx response or a crash the
 * handler runs again. It needs the body, so add it as a `preHandler`.
 */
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

/**
 * Liveness and readiness probes: `/healthz` answers 200 until the node has stopped, and `/readyz` between `node.start()`
 * and `node.stop()`. Neither queries an engine.
 *
 * @example
 * import { health } from 'holdfast/fastify'
 * import Fastify from 'fastify'
 *
 * const app = Fastify()
 * app.addHook('onRequest', health(node))
 */
export function health(node: HoldfastNode, options?: HealthOptions): Hook {
  return callbackMiddleware<FastifyRequest>(healthStep(node, options))
}

/** For `setErrorHandler`: answers errors with problem documents (RFC 9457), and logs those of the server. */
export function problems(): (error: unknown, request: FastifyRequest, reply: FastifyReply) => void {
  return (error, request, reply) => {
    if (isHttpError(error)) throw error
    const problem = errorReply(error, request.holdfast ?? {}, request)
    if (problem.status >= 500) log(request, error)
    sendReply(reply, problem)
  }
}

function log({ log }: FastifyRequest, error: unknown): void {
  // Fastify's logger is off by default, and then has no level.
  if (log.level === undefined) {
    // biome-ignore lint/suspicious/noConsole: the error would otherwise be lost.
    if (process.env.NODE_ENV !== 'test') console.error(errorReport(error))
    return
  }
  try {
    log.error({ err: error }, 'the request failed')
  } catch {
    // The logger's serializer cannot read it.
    log.error({ err: errorReport(error) }, 'the request failed')
  }
}

/**
 * Records a server span for each request, and continues the trace of its `traceparent` header. Put it first.
 *
 * @example
 * import { traced } from 'holdfast/fastify'
 * import Fastify from 'fastify'
 *
 * const app = Fastify()
 * app.addHook('onRequest', traced(node))
 */
export function traced(node: HoldfastNode): Hook {
  return tracedMiddleware(node)
}
