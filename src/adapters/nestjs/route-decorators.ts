/**
 * Decorators for controllers and their routes. Those that depend on the caller are interceptors, so they run after the guards:
 * a caller that is not authenticated gets no stored response. Of several on one route, NestJS runs the lowest first.
 */

import type { CanActivate, ExecutionContext, NestInterceptor } from '@nestjs/common'
import { requireOneOf } from '../../core/options/arguments.ts'
import type { Limiter } from '../../core/resilience/limiter/limiter.ts'
import type { Codec } from '../../core/values/codec.ts'
import type { Idempotency } from '../../features/transactions/idempotency/idempotency.ts'
import { type AddressedRequest, nodePeer } from '../core/client-address.ts'
import { type DeadlineOptions, deadlineStep } from '../core/deadline.ts'
import type { RequestValues, Step } from '../core/exchange.ts'
import { type IdempotentOptions, idempotentStep } from '../core/idempotent.ts'
import { type LimitKey, limitedStep } from '../core/limited.ts'
import { type NodeRequest, runNodeStep } from '../core/node-exchange.ts'
import { load } from './packages.ts'

export type RouteDecorator = MethodDecorator & ClassDecorator

/**
 * Request timeout: answers 504 if no response has begun within `timeoutMs`. Aborts `@RequestValue('signal')` then, and
 * when the client disconnects. It is a guard, so its time includes the interceptors and the guards that follow it.
 */
export function Deadline(options: DeadlineOptions): RouteDecorator {
  const step = deadlineStep(options)
  // NestJS spends several times as long on an interceptor. As the deadline refuses no request, it need not be one.
  const guard: CanActivate = { canActivate: (context) => runStepIn(context, step).then(() => true) }
  return load('@nestjs/common').UseGuards(guard)
}

/**
 * Rate limit: counts the request against the limit of its key, sets the rate limit headers, and answers 429 when the limit
 * is used up. Without a key function, the key is the client address (the /64 network for IPv6).
 */
export function Limited<Request>(limiter: Limiter, key?: LimitKey<Request>): RouteDecorator {
  return toInterceptor(
    limitedStep(limiter, key, (request) => nodePeer(request as AddressedRequest)),
  )
}

/**
 * Implements the `Idempotency-Key` header: stores the response before it is sent, and replays it to retries. Answers 400
 * without a key, 409 while the first request is in progress, and 422 for a reused key. After a 5xx response or a crash the
 * handler runs again.
 */
export function Idempotent<Request>(
  idempotency: Idempotency | Idempotency<Codec>,
  options?: IdempotentOptions<Request>,
): RouteDecorator {
  return toInterceptor(idempotentStep(idempotency, options))
}

/** Injects a value of `request.holdfast` into a parameter of the handler. */
export function RequestValue(name: keyof RequestValues): ParameterDecorator {
  requireOneOf('name of the request value', name, ['signal', 'requestId', 'keep', 'session'])
  const read = (_: unknown, context: ExecutionContext): unknown =>
    context.switchToHttp().getRequest<NodeRequest>().holdfast?.[name]
  return load('@nestjs/common').createParamDecorator(read)()
}

/** Resolves with whether the handler should run. */
function runStepIn<Request>(context: ExecutionContext, step: Step<Request>): Promise<boolean> {
  requireOneOf('kind of the handler', context.getType(), ['http'])
  const http = context.switchToHttp()
  return runNodeStep(step, http.getRequest<Request & NodeRequest>(), http.getResponse())
}

function toInterceptor<Request>(step: Step<Request>): RouteDecorator {
  const { of } = load('rxjs')
  const interceptor: NestInterceptor = {
    intercept: async (context, next) =>
      (await runStepIn(context, step)) ? next.handle() : of(undefined),
  }
  return load('@nestjs/common').UseInterceptors(interceptor)
}
