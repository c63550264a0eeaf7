/**
 * IPv6 addresses as RFC 4291 writes them. `ipaddr.js` alone also accepts octal and hexadecimal in an IPv4 part, which
 * other programs may read differently.
 */
import ipaddr from 'ipaddr.js'

export interface Ipv6 {
  /** Eight groups of 16 bits. */
  readonly parts: readonly number[]
  isIPv4MappedAddress(): boolean
  toIPv4Address(): { toString(): string }
  /** `unicast`, or the name of a range in IANA's special-purpose registry (RFC 6890). */
  range(): string
  /** The one spelling of RFC 5952. */
  toString(): string
}

/** @param text without brackets and zone. */
export function parseIpv6(text: string): Ipv6 | undefined {
  if (!/^[\da-f]*:[\da-f:.]+$/i.test(text)) return undefined
  const last = text.slice(text.lastIndexOf(':') + 1)
  if (text.includes('.') && !ipaddr.IPv4.isValidFourPartDecimal(last)) return undefined
  try {
    // The library reads `::1.2.3.4` as `::ffff:1.2.3.4`, which is another address.
    return ipaddr.IPv6.parse(text.replace(/^::(?=\d+\.)/, '::0:'))
  } catch {
    return undefined // not an address
  }
}
