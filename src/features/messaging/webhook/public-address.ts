/**
 * Guards against server-side request forgery. Users supply webhook URLs, so a request must not reach the sender's own network,
 * even through DNS rebinding.
 *
 * `ipaddr.js` knows IANA's special-purpose address registries (RFC 6890). IPv6 must also be in the global unicast range, so
 * that no address with an embedded IPv4 address passes.
 */
import ipaddr from 'ipaddr.js'
import { InvalidArgumentError, UnavailableError } from '../../../core/errors/errors.ts'
import { parseIpv6 } from '../../../core/runtime/ipv6.ts'
import type { ConnectOptions, Network } from '../../../core/runtime/network.ts'

/** @param address as `URL` or a name server writes it; IPv6 without brackets. */
export function isPublic(address: string): boolean {
  if (ipaddr.IPv4.isValidFourPartDecimal(address))
    return ipaddr.IPv4.parse(address).range() === 'unicast'
  const parsed = parseIpv6(address)
  const [first = 0] = parsed?.parts ?? []
  // 2000::/3 without 3fff::/16, a part of which is for documentation.
  return first >= 0x2000 && first < 0x3fff && parsed?.range() === 'unicast'
}

/** Returns the URL's IP address without brackets, or `undefined` for a host name. `URL` has already normalized IPv4 notations. */
export function literalAddress({ hostname }: URL): string | undefined {
  if (hostname.startsWith('[')) return hostname.slice(1, -1)
  return /^[\d.]+$/.test(hostname) ? hostname : undefined
}

export function portOf({ port, protocol }: URL): string {
  return port || (protocol === 'https:' ? '443' : '80')
}

/** @param allow private addresses that may be reached, as `10.0.0.5:8080` or `[fd00::5]:8080`. */
export function mayReach(url: URL, address: string, allow: readonly string[]): boolean {
  const host = address.includes(':') ? `[${address}]` : address
  if (allow.includes(`${host}:${portOf(url)}`)) return true
  // Plain HTTP is permitted only for addresses in `allow`.
  return url.protocol === 'https:' && isPublic(address)
}

/**
 * Resolves the URL to the addresses that a webhook may reach. Connect to exactly these, because a second lookup may differ.
 * @throws {InvalidArgumentError} all its addresses are private.
 * @throws {UnavailableError} the name does not exist, or the lookup failed.
 */
export async function reachableAddresses(
  network: Pick<Network, 'resolve'>,
  url: URL,
  allow: readonly string[],
  options: ConnectOptions,
): Promise<readonly string[]> {
  const literal = literalAddress(url)
  const addresses =
    literal === undefined ? await resolveHost(network, url.hostname, options) : [literal]
  const reachable = addresses.filter((address) => mayReach(url, address, allow))
  if (reachable.length > 0) return reachable
  throw new InvalidArgumentError(`${url.host} leads to a private address`)
}

async function resolveHost(
  network: Pick<Network, 'resolve'>,
  name: string,
  options: ConnectOptions,
): Promise<readonly string[]> {
  const results = await Promise.allSettled([
    network.resolve(name, 'A', options),
    network.resolve(name, 'AAAA', options),
  ])
  const addresses = results.flatMap((result) =>
    result.status === 'fulfilled' ? result.value.records : [],
  )
  if (addresses.length > 0) return addresses
  const failed = results.find((result) => result.status === 'rejected')
  throw new UnavailableError(
    failed === undefined ? `${name} has no DNS address record` : `the DNS lookup of ${name} failed`,
    { cause: failed?.reason },
  )
}
