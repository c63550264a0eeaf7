/**
 * Selects the headers that are forwarded to the next hop (RFC 9110, section 7.6.1). The framing of a request is always
 * regenerated, never copied, which prevents request smuggling.
 */
import type { IncomingHttpHeaders, IncomingMessage } from 'node:http'
import { overridesCacheControl, privateCacheControl } from '../../http/shared-caches.ts'

const hopByHop: ReadonlySet<string> = new Set([
  'connection',
  'keep-alive',
  'te',
  'trailer',
  'transfer-encoding',
  'upgrade',
  'http2-settings',
  'proxy-authenticate',
  'proxy-authorization',
  'proxy-connection',
])

/**
 * This includes spellings with underscores, which CGI-style servers read as hyphens. Those servers also take `proxy` for their
 * own proxy's address. Some frameworks take `x-original-url` for the path, which would bypass all routes.
 */
const replacedHeaders =
  /^(?::|x[-_]forwarded[-_]|(?:host|via|expect|forwarded|proxy|content[-_]length|transfer_encoding|x[-_]real[-_]ip|x[-_](?:original|rewrite)[-_]url)$)/

function namedByConnection({ connection }: IncomingHttpHeaders): ReadonlySet<string> | undefined {
  if (connection === undefined || connection === 'keep-alive') return undefined
  return new Set(connection.split(',').map((name) => name.trim().toLowerCase()))
}

/** Appends alternating names and values, which Node writes without building an object. */
export function appendRequestHeaders(target: string[], source: IncomingHttpHeaders): void {
  const named = namedByConnection(source)
  for (const name in source) {
    if (hopByHop.has(name) || replacedHeaders.test(name) || named?.has(name)) continue
    target.push(name, String(source[name]))
  }
}

/** Adds this hop to those that the request has passed (RFC 9110, section 7.6.3). */
export function viaHeader({ headers, httpVersion }: IncomingMessage): string {
  const hop = `${httpVersion === '2.0' ? '2' : httpVersion} holdfast`
  return headers.via ? `${headers.via}, ${hop}` : hop
}

export function responseHeaders(
  source: IncomingHttpHeaders,
  cookie: string | undefined,
): IncomingHttpHeaders {
  const named = namedByConnection(source)
  const target: IncomingHttpHeaders = {}
  for (const name in source) {
    if (!hopByHop.has(name) && !named?.has(name) && name !== ':status') target[name] = source[name]
  }
  if (cookie === undefined) return target
  target['set-cookie'] = [...(target['set-cookie'] ?? []), cookie]
  target['cache-control'] = privateCacheControl(target['cache-control'])
  for (const name in target) if (overridesCacheControl(name)) delete target[name]
  return target
}

/** Node removes only the chunks of `gzip, chunked`, and the next hop would take the rest for plain bytes. */
export function hasUnsupportedCoding(headers: IncomingHttpHeaders): boolean {
  const coding = headers['transfer-encoding']
  return coding !== undefined && coding.toLowerCase() !== 'chunked'
}
