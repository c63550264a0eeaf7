/**
 * The headers that may say who sends a request. An application can take its credential from any header, so all of them count,
 * except those that are known to differ between the retries of one client.
 */
import { parseIpAddress } from './client-address.ts'

/** Patterns of whole names. None may match a header in which a proxy names the user, such as `x-forwarded-user`. */
const harmlessNames = [
  // Connections, encodings and caching.
  'connection|keep-alive|proxy-connection|te|trailer|transfer-encoding|upgrade|http2-settings|expect|early-data',
  'content-(length|type|encoding)|(grpc-)?accept(-.*)?|cache-control|pragma|priority|idempotency-key|:.*',
  // Clients and browsers.
  '(x-)?user-agent|referer|dnt|sec-(fetch-.*|ch-.*|gpc)|.*[cx]srf.*|postman-token|x-stainless-.*|amz-sdk-.*',
  '.*(attempts?|retry|retries|timeout|deadline)(-.*)?|(.*-)?(date|time|timestamp)|x-(request|queue)-start',
  // Tracing.
  '.*trace.*|baggage|b3|x-b3-.*|.*(request|req|correlation|span)-?id|request-context|correlation-context',
  'x-(datadog|instana|newrelic)-.*|newrelic|x-ot-span-context|sw8.*|l5d-ctx-.*',
  // Proxies, load balancers and CDNs.
  'via|forwarded|cdn-loop|x-scheme|.*-ip(v6)?|x-original-(url|uri)|.*-forwarded-for',
  'x-forwarded-(proto|proto-version|protocol|port|scheme|ssl|server|prefix|path|namespace)',
  'x-envoy-.*|x-amz-cf-id|x-amzn-tls-.*|cloudfront-.*|x-azure-.*|x-arr-(log-id|ssl)|x-fd-.*|x-appengine-(city.*|country|region)',
  'cf-(ray|ip.*|visitor|ew-via|worker|region.*|timezone|postal-code|metro-code|warp-tag-id)',
  'x-vercel-.*|fly-.*|fastly-.*|akamai-.*|x-akamai-.*|x-varnish|x-timer|x-nf-.*|x-railway-.*|rndr-id|render-proxy-ttl',
]
const harmless = new RegExp(`^(?:${harmlessNames.join('|')})$`)

const credentialName = /auth|token|jwt|session|key|secret|user|account|customer|tenant|org|client/

/** Whether a header that `identifyCaller` does not read looks like the name or credential of a caller. */
export function isCustomCredential(name: string): boolean {
  if (name === 'authorization' || name === 'x-api-key') return false
  return credentialName.test(name) && !harmless.test(name)
}

/**
 * @param names those of the request, in lower case.
 * @returns names and values in a fixed order.
 */
export function senderHeaders(
  names: readonly string[],
  header: (name: string) => string | undefined,
): [name: string, value: string][] {
  return names
    .filter((name) => !harmless.test(name))
    .sort()
    .map((name) => {
      const value = header(name) ?? ''
      return [name, name === 'host' || name === 'x-forwarded-host' ? siteOf(value) : value]
    })
}

/** A host name may stand for a tenant. An address or a port only tells the replicas apart. */
function siteOf(host: string): string {
  return parseIpAddress(host) === undefined ? host.replace(/:\d+$/, '').toLowerCase() : ''
}
