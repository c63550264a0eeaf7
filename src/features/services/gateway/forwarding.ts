/**
 * Forwarding headers: who the client is. Any client can write `X-Forwarded-For`, so only what our own proxies have appended
 * counts, and endpoints get one address that they can believe.
 */
import type { TraceHeaders } from '../../../core/observability/tracing/propagation.ts'
import type { HttpExchange } from '../../../core/runtime/http/exchange.ts'
import { forwardedAddress } from '../http/client-address.ts'

export interface Origin {
  /** The IP address of the client. */
  readonly address: string
  readonly isSecure: boolean
  /** The context of the gateway's span. Without it, the client's own context is forwarded. */
  readonly trace?: TraceHeaders
}

/** @param proxyHops how many proxies of ours each request has passed. */
export function originOf(exchange: HttpExchange, proxyHops: number): Origin {
  const { remote, isSecure } = exchange
  if (proxyHops === 0) return { address: remote, isSecure }
  const scheme = exchange.header('x-forwarded-proto')?.split(',').at(-1)?.trim()
  return {
    address: forwardedAddress(remote, exchange.header('x-forwarded-for'), proxyHops),
    isSecure: scheme === undefined ? isSecure : /^(https|wss)$/i.test(scheme),
  }
}

/** @param namespace lets a server that has taken over the address of a crashed endpoint reject the request. */
export function forwardingHeaders(
  host: string,
  { address, isSecure }: Origin,
  namespace?: string,
): readonly string[] {
  const scheme = isSecure ? 'https' : 'http'
  const all = ['x-forwarded-for', address, 'x-forwarded-proto', scheme, 'x-forwarded-host', host]
  if (namespace !== undefined) all.push('x-forwarded-namespace', namespace)
  return all
}
