/**
 * Guards against server-side request forgery. Users supply webhook URLs, so a request must not reach the sender's own network,
 * even through DNS rebinding.
 *
 * The ranges follow IANA's special-purpose address registries (RFC 6890). IPv6 uses an allow list of global ranges, so that no
 * address with an embedded IPv4 address passes.
 */
import { InvalidArgumentError, UnavailableError } from '../../errors.ts'
import type { ConnectOptions, Network } from '../../runtime/network.ts'

/** First address and length of the prefix. */
const specialNetworks: readonly (readonly [string, number])[] = [
  ['0.0.0.0', 8],
  ['10.0.0.0', 8],
  ['100.64.0.0', 10], // carrier-grade NAT
  ['127.0.0.0', 8],
  ['169.254.0.0', 16], // link-local, including cloud metadata services
  ['172.16.0.0', 12],
  ['192.0.0.0', 24],
  ['192.0.2.0', 24],
  ['192.88.99.0', 24],
  ['192.168.0.0', 16],
  ['198.18.0.0', 15],
  ['198.51.100.0', 24],
  ['203.0.113.0', 24],
  ['224.0.0.0', 3], // multicast, reserved and broadcast
]

/** @param address as `URL` or a name server writes it; IPv6 without brackets. */
export function isPublic(address: string): boolean {
  return address.includes(':') ? isGlobalIpv6(address) : isPublicIpv4(address)
}

function isPublicIpv4(address: string): boolean {
  const bits = parseIpv4(address)
  if (bits === undefined) return false
  return !specialNetworks.some(([first, length]) => {
    const size = 2 ** (32 - length)
    return Math.floor(bits / size) === Math.floor((parseIpv4(first) ?? 0) / size)
  })
}

function parseIpv4(address: string): number | undefined {
  const parts = address.split('.').map(Number)
  const isValid = parts.every((part) => Number.isInteger(part) && part >= 0 && part <= 255)
  if (parts.length !== 4 || !isValid) return undefined
  return parts.reduce((bits, part) => bits * 256 + part, 0)
}

function isGlobalIpv6(address: string): boolean {
  // Rejects zone ids of link-local addresses, and malformed input.
  if (!/^[\da-f:.]+$/i.test(address)) return false
  const [first = 0, second = 0] = address
    .split(':')
    .map((group) => Number.parseInt(group || '0', 16))
  const isUnicast = first >= 0x2000 && first <= 0x3fff
  const isSpecial =
    (first === 0x2001 && (second < 0x200 || second === 0xdb8)) || // tunnels, examples
    first === 0x2002 || // 6to4: an IPv4 address is inside
    first === 0x3fff
  return isUnicast && !isSpecial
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
