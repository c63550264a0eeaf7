/**
 * The advertised address: where others reach what this process serves, which is not always where it listens.
 */
import { ConfigurationError } from '../../errors/errors.ts'
import type { HoldfastNode } from '../../ports/node.ts'

const wildcardHosts: ReadonlySet<string> = new Set(['', '*', '0.0.0.0', '::', '[::]', '0'])

/** Whether the address has a specific host, not a wildcard, and a non-zero port. */
export function isReachable(address: string): boolean {
  const { host, port } = splitAddress(address)
  return !wildcardHosts.has(host) && port >= 1 && port <= 65_535
}

/**
 * A node that listens on a wildcard address must set `advertise`. A guess would be wrong in containers, behind NAT and with
 * two networks, and callers would only see failing calls.
 * @throws {ConfigurationError}
 */
export function requireAdvertised({ listen, advertise }: HoldfastNode['endpoint']): void {
  const address = splitAddress(advertise ?? listen)
  if (!wildcardHosts.has(address.host)) return
  throw new ConfigurationError(
    `services listen at "${listen}", and other processes cannot connect to "${advertise ?? listen}"; name the address that others reach: holdfast({ listen: '${listen}', advertise: '10.0.0.5:7000' })`,
  )
}

/** @param listening the address of the listener, with its real port. */
export function advertisedAddress(advertise: string | undefined, listening: string): string {
  if (advertise === undefined) return listening
  const { host, port } = splitAddress(advertise)
  return port === 0 ? `${host}:${splitAddress(listening).port}` : advertise
}

/** A missing port becomes 0, which means any free port. */
function splitAddress(address: string): { readonly host: string; readonly port: number } {
  const match = /^(.*):(\d{1,5})$/.exec(address)
  // A bare IPv6 address has colons of its own.
  if (match === null || /^[^[]*:.*:/.test(address)) return { host: address, port: 0 }
  return { host: match[1] ?? '', port: Number(match[2]) }
}
