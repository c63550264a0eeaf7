/**
 * The address of an HTTP client, for the gateway and every adapter. Any client can write `X-Forwarded-For`, so only the
 * entries that trusted proxies have appended count.
 */
import { ConfigurationError } from '../../../core/errors/errors.ts'
import { type Ipv6, parseIpv6 } from '../../../core/runtime/ipv6.ts'

// Each request has an address, and this is several times faster than `ipaddr.js`.
const octet = '(?:25[0-5]|2[0-4]\\d|1\\d\\d|[1-9]?\\d)'
const ipv4 = new RegExp(`^(${octet}(?:\\.${octet}){3})(?::\\d{1,5})?$`)
/** Brackets, the longest address, a zone and a port. */
const lengthMax = 100

/**
 * Parses an IP address as proxies write it: with or without a port, brackets or a zone.
 * @returns one spelling for each address (RFC 5952; IPv4 for a mapped one), or `undefined` if it is none.
 */
export function parseIpAddress(text: string): string | undefined {
  return parse(text)?.toString()
}

/** An IPv4 address is a string. */
function parse(text: string): string | Ipv6 | undefined {
  if (text.length > lengthMax) return undefined
  const trimmed = text.trim()
  const four = ipv4.exec(trimmed)?.[1]
  if (four !== undefined) return four
  const bracketed = /^\[([^\]]+)\](?::\d{1,5})?$/.exec(trimmed)?.[1]
  if (bracketed !== undefined) return parseWithZone(bracketed)
  // Without brackets a port is recognised only where it cannot be the last group.
  return parseWithZone(trimmed) ?? parseWithZone(trimmed.replace(/:\d{1,5}$/, ''))
}

function parseWithZone(text: string): string | Ipv6 | undefined {
  const address = parseIpv6(text.replace(/%[\w.-]+$/, ''))
  return address?.isIPv4MappedAddress() ? address.toIPv4Address().toString() : address
}

/**
 * @param peer the address of the connection. It is the result if the header has no address at the expected place.
 * @param proxyHops the number of trusted proxies that each request has passed.
 */
export function forwardedAddress(
  peer: string,
  forwardedFor: string | undefined,
  proxyHops: number,
): string {
  const entry = proxyHops === 0 ? undefined : forwardedFor?.split(',').at(-proxyHops)
  return parseIpAddress(entry ?? '') ?? parseIpAddress(peer) ?? peer
}

/** Loopback, and the private, shared and link-local ranges. */
const internalAddress =
  /^(?:(?:10|127|192\.168|169\.254|172\.(?:1[6-9]|2\d|3[01])|100\.(?:6[4-9]|[7-9]\d|1[01]\d|12[0-7]))\.|::1$|f[cd][\da-f]{2}:|fe80:)/

/**
 * For a server that has no setting for proxies. If one of its own network forwards requests, all clients would have the
 * address of that proxy. From a public address, the header is only the claim of a client.
 * @throws {ConfigurationError}
 */
export function requireNoProxy(
  peer: string,
  forwardedFor: string | undefined,
  remedy: string,
): void {
  if (!forwardedFor) return
  const address = parseIpAddress(peer) ?? peer
  if (!internalAddress.test(address) || forwardedAddress(peer, forwardedFor, 1) === address) return
  throw new ConfigurationError(
    `the request has X-Forwarded-For and comes from an internal address, but no proxy is trusted, so all clients would have one address and share one limit; ${remedy}`,
  )
}

/**
 * The part of a client's address that identifies it: an IPv4 address, or the /64 network of an IPv6 address, because
 * devices change the rest at will. Other text is returned as it is.
 */
export function networkOf(address: string): string {
  const parsed = parse(address) ?? address
  if (typeof parsed === 'string') return parsed
  const groups = parsed.parts.slice(0, 4)
  return groups.map((group) => group.toString(16)).join(':')
}
