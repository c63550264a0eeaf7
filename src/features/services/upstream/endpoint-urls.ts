/**
 * Fixed endpoints that are written as URLs. The pool works with `host:port`, and has one TLS setting for all endpoints.
 */
import { InvalidArgumentError } from '../../../core/errors/errors.ts'
import { shownValue } from '../../../core/options/arguments.ts'

/**
 * Replaces each URL with its `host:port`, and sets `tls` from their scheme.
 * @throws {InvalidArgumentError}
 */
export function withAddresses<
  Options extends { readonly endpoints?: unknown; readonly tls?: unknown },
>(subject: string, options: Options): Options {
  if (!Array.isArray(options.endpoints) || !options.endpoints.some(looksLikeUrl)) return options
  let { tls } = options
  const endpoints = options.endpoints.map((endpoint: unknown) => {
    if (!looksLikeUrl(endpoint)) return endpoint
    const { protocol, hostname, port } = parseOrigin(subject, endpoint)
    const isSecure = protocol === 'https:'
    tls ??= isSecure
    if (Boolean(tls) === isSecure) return `${hostname}:${port || (isSecure ? 443 : 80)}`
    const source = options.tls === undefined ? 'the other endpoints' : 'its option tls'
    throw new InvalidArgumentError(
      `one of the endpoints of ${subject} is ${shownValue(endpoint)}; expected ${tls ? 'https' : 'http'}://, to match ${source}`,
    )
  })
  return { ...options, endpoints, tls }
}

function looksLikeUrl(endpoint: unknown): endpoint is string {
  return typeof endpoint === 'string' && /[/@?#\s]/.test(endpoint)
}

function parseOrigin(subject: string, endpoint: string): URL {
  if (/^https?:\/\/[^/\\@?#\s]+\/?$/i.test(endpoint) && URL.canParse(endpoint))
    return new URL(endpoint)
  const shown = /[@?]/.test(endpoint) ? 'a URL with credentials or a query' : shownValue(endpoint)
  throw new InvalidArgumentError(
    `one of the endpoints of ${subject} is ${shown}; expected host:port, http://host:port or https://host:port, without a path`,
  )
}
