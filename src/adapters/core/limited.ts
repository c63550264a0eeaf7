/**
 * Rate limiting of requests: takes one from the limit of the request's key, and says in headers what is left.
 */
import { requireFunction } from '../../core/options/arguments.ts'
import type { Limiter } from '../../core/resilience/limiter/limiter.ts'
import { rateLimitHeaders } from '../../core/resilience/limiter/rate-headers.ts'
import { networkOf, parseIpAddress } from '../../features/services/http/client-address.ts'
import { problem } from '../../features/services/http/problem.ts'
import {
  type ClientAddressOptions,
  type Peer,
  requireAddressOptions,
  resolveAddress,
} from './client-address.ts'
import { jsonReply, type Step } from './exchange.ts'

/** A function that returns the key of a request, or the options for using the client address as the key. */
export type LimitKey<Request> = ((request: Request) => string) | ClientAddressOptions

export function limitedStep<Request>(
  limiter: Limiter,
  keyOption: LimitKey<Request> | undefined,
  peerOf: (request: Request) => Peer,
): Step<Request> {
  requireFunction('take of the limiter', limiter?.take)
  const key = keyFunction(keyOption, peerOf)
  return async (exchange) => {
    const allowance = await limiter.take(key(exchange.request))
    const { 'Retry-After': seconds = '1', ...fields } = rateLimitHeaders(limiter, allowance)
    for (const [name, value] of Object.entries(fields))
      exchange.setHeader(name.toLowerCase(), value)
    if (allowance.allowed) return exchange.proceed()
    const refusal = problem(429, 'limit-exceeded', 'not-applied')
    exchange.respond(
      jsonReply({ ...refusal, headers: { ...refusal.headers, 'retry-after': seconds } }),
    )
  }
}

function keyFunction<Request>(
  keyOption: LimitKey<Request> | undefined,
  peerOf: (request: Request) => Peer,
): (request: Request) => string {
  if (keyOption === undefined || typeof keyOption === 'object') {
    requireAddressOptions('limited', keyOption)
    return (request) => networkOf(resolveAddress(peerOf(request), keyOption))
  }
  requireFunction('key', keyOption)
  return (request) => {
    const key = keyOption(request)
    // `request.ip` keeps the port that some proxies append, which would give each connection its own limit.
    const hasPort = typeof key === 'string' && /:\d+$/.test(key) && key === peerOf(request).trusted
    return (hasPort && parseIpAddress(key)) || key
  }
}
