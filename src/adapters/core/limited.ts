/**
 * Rate limiting of requests: takes one from the limit of the request's key, and says in headers what is left.
 */
import { requireFunction } from '../../ports/arguments.ts'
import type { Limiter } from '../../resilience/limiter/limiter.ts'
import { rateLimitHeaders } from '../../resilience/limiter/rate-headers.ts'
import { problem } from '../../services/http/problem.ts'
import { jsonReply, type Step } from './exchange.ts'

export function limitedStep<Request>(
  limiter: Limiter,
  key: (request: Request) => string,
): Step<Request> {
  requireFunction('take of the limiter', limiter?.take)
  requireFunction('key', key)
  return async (exchange) => {
    const allowance = await limiter.take(key(exchange.request))
    const { 'Retry-After': seconds = '1', ...fields } = rateLimitHeaders(limiter, allowance)
    for (const [name, value] of Object.entries(fields))
      exchange.setHeader(name.toLowerCase(), value)
    if (allowance.allowed) return exchange.proceed()
    const refusal = problem(429, 'limit-exceeded', 'not-applied')
    exchange.answer(
      jsonReply({ ...refusal, headers: { ...refusal.headers, 'retry-after': seconds } }),
    )
  }
}
