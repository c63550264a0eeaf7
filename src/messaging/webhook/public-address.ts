/**
 * Guard against server-side request forgery: which addresses a webhook may reach. Users name its URL, so it must not
 * lead into the sender's own network, whatever name servers say, and say the next time.
 *
 * After the registries of special-purpose addresses (IANA, RFC 6890). IPv6 is allowed by what is global, not refused by
 * what is private: so no address that has an IPv4 one inside it gets through.
 */
import { InvalidArgumentError, UnavailableError } from '../../errors.ts'
import type { ConnectOptions, Network } from '../../runtime/network.ts'

/** First address and length of the prefix. */
const specialNetworks: readonly (readonly [string, number])[] = [
  ['0.0.0.0', 8],
  ['10.0.0.0', 8],
  ['100.64.0.0', 10], // behind a provider's address translation
  ['127.0.0.0', 8],
  ['169.254.0.0', 16], // link-local: here clouds give out credentials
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
  const bits = bitsOf(address)
  if (bits === undefined) return false
  return !specialNetworks.some(([first, length]) => {
    const size = 2 ** (32 - length)
    return Math.floor(bits / size) === Math.floor((bitsOf(first) ?? 0) / size)
  })
}

function bitsOf(address: string): number | undefined {
  const parts = address.split('.').map(Number)
  const isWhole = parts.every((part) => Number.isInteger(part) && part >= 0 && part <= 255)
  if (parts.length !== 4 || !isWhole) return undefined
  return parts.reduce((bits, part) => bits * 256 + part, 0)
}

function isGlobalIpv6(address: string): boolean {
  // The zones of link-local addresses, and what is no address.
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

/** IPv6 without its brackets; `undefined`: it is a name. `URL` has brought all ways to write IPv4 to one. */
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
  // In plain text only where the operator has said so.
  return url.protocol === 'https:' && isPublic(address)
}

/**
 * Where the URL leads now, as far as a webhook may follow. Connect to these very addresses: a second answer of the name
 * server may be another.
 * @throws {InvalidArgumentError} only to private addresses.
 * @throws {UnavailableError} there is no such name, or no name server could say.
 */
export async function reachableAddresses(
  network: Pick<Network, 'resolve'>,
  url: URL,
  allow: readonly string[],
  options: ConnectOptions,
): Promise<readonly string[]> {
  const literal = literalAddress(url)
  const found = literal === undefined ? await resolved(network, url.hostname, options) : [literal]
  const reachable = found.filter((address) => mayReach(url, address, allow))
  if (reachable.length > 0) return reachable
  throw new InvalidArgumentError(`${url.host} leads to a private address`)
}

async function resolved(
  network: Pick<Network, 'resolve'>,
  name: string,
  options: ConnectOptions,
): Promise<readonly string[]> {
  const answers = await Promise.allSettled([
    network.resolve(name, 'A', options),
    network.resolve(name, 'AAAA', options),
  ])
  const found = answers.flatMap((answer) =>
    answer.status === 'fulfilled' ? answer.value.records : [],
  )
  if (found.length > 0) return found
  const failed = answers.find((answer) => answer.status === 'rejected')
  throw new UnavailableError(
    failed === undefined ? `${name} has no DNS address record` : `the DNS lookup of ${name} failed`,
    { cause: failed?.reason },
  )
}
