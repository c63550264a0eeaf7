/**
 * Decorators for controllers and their routes. They are interceptors, so they run after the guards: a caller that
 * is not authenticated gets no stored response. Of several on one route, NestJS runs the lowest first.
 */

import type { ExecutionContext, NestInterceptor } from '@nestjs/common'
import { requireOneOf } from '../../ports/arguments.ts'
import type { Codec } from '../../ports/values/codec.ts'
import type { Limiter } from '../../resilience/limiter/limiter.ts'
import type { Idempotency } from '../../transactions/idempotency/idempotency.ts'
import { type DeadlineOptions, deadlineStep } from '../core/deadline.ts'
import type { RequestValues, Step } from '../core/exchange.ts'
import { type IdempotentOptions, idempotentStep } from '../core/idempotent.ts'
import { limitedStep } from '../core/limited.ts'
import { type NodeRequest, passes } from '../core/node-exchange.ts'
import { load } from './packages.ts'

export type RouteDecorator = MethodDecorator & ClassDecorator

/** Aborts `@RequestValue('signal')` when the client has gone or the time is over, and answers 504. */
export function Deadline(options: DeadlineOptions): RouteDecorator {
  return intercepting(deadlineStep(options))
}

/** Answers 429 when the limit of the request's key is used up. */
export function Limited<Request>(
  limiter: Limiter,
  key: (request: Request) => string,
): RouteDecorator {
  return intercepting(limitedStep(limiter, key))
}

/** Reads `Idempotency-Key`, replays responses, and answers 400, 409 and 422 by itself. */
export function Idempotent<Request>(
  idempotency: Idempotency | Idempotency<Codec>,
  options?: IdempotentOptions<Request>,
): RouteDecorator {
  return intercepting(idempotentStep(idempotency, options))
}

/** Gives a parameter of the handler its value from `request.holdfast`. */
export function RequestValue(name: keyof RequestValues): ParameterDecorator {
  requireOneOf('name of the request value', name, ['signal', 'requestId', 'session'])
  const read = (_: unknown, context: ExecutionContext): unknown =>
    context.switchToHttp().getRequest<NodeRequest>().holdfast?.[name]
  return load('@nestjs/common').createParamDecorator(read)()
}

function intercepting<Request>(step: Step<Request>): RouteDecorator {
  const { of } = load('rxjs')
  const interceptor: NestInterceptor = {
    async intercept(context, next) {
      requireOneOf('kind of the handler', context.getType(), ['http'])
      const http = context.switchToHttp()
      const goesOn = await passes(
        step,
        http.getRequest<Request & NodeRequest>(),
        http.getResponse(),
      )
      return goesOn ? next.handle() : of(undefined)
    },
  }
  return load('@nestjs/common').UseInterceptors(interceptor)
}
