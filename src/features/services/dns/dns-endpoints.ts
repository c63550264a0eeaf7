/**
 * Endpoints from DNS, for services outside the registry. The name is resolved again when its TTL expires or an endpoint is
 * unreachable. NXDOMAIN empties the list, and a failed lookup leaves it unchanged.
 */

import { InvalidArgumentError } from '../../../core/errors/errors.ts'
import { requireText } from '../../../core/options/arguments.ts'
import type { HoldfastNode } from '../../../core/ports/node.ts'
import { isDnsName } from '../../../core/runtime/dns/name-resolver.ts'
import type { Network, ServiceRecord } from '../../../core/runtime/network.ts'
import type { EndpointsFrom } from '../discovery/discovery.ts'
import type { FollowedEndpoints } from '../discovery/followed-endpoints.ts'
import { type LookupResult, lookupTimeoutMs, pollEndpoints } from '../discovery/polled-endpoints.ts'
import { type Endpoint, endpointAt } from '../endpoint.ts'

/**
 * Takes endpoints from DNS, for the `from` option of `discovery`. If a lookup fails, the last list stays in use.
 *
 * @param name A name with a port (`stock.internal:7000`) looks up addresses; a name without a port looks up SRV records.
 * Search domains are not tried.
 * @example
 * const warehouse = discovery(node, 'warehouse', { from: dns('stock.internal:7000') })
 */
export function dns(name: string): EndpointsFrom {
  requireText('name for dns()', name, 260)
  const [, host = '', digits] = /^([^:]+)(?::(\d{1,5}))?$/.exec(name) ?? []
  const port = digits === undefined ? undefined : Number(digits)
  if (!isDnsName(host) || port === 0 || (port ?? 0) > 65_535) {
    throw new InvalidArgumentError(
      `name for dns() is ${JSON.stringify(name.slice(0, 60))}; expected a host name with an optional port`,
    )
  }
  const from: DnsSource = { from: `dns ${name}`, host, port, follow }
  return from
}

interface DnsName {
  readonly host: string
  /** If `undefined`, SRV records supply the port. */
  readonly port: number | undefined
}

// All names share one `follow` function, so that two definitions with the same name have equal options.
interface DnsSource extends EndpointsFrom, DnsName {}

function follow(this: DnsSource, node: HoldfastNode, service: string): FollowedEndpoints {
  const fields = { service, name: this.host }
  return pollEndpoints(node, service, {
    outage: { task: `the lookup of ${this.host}`, fields, failedEvent: 'nameUnresolved' },
    lookUp: (signal) => lookUp(node.runtime.network, this, signal),
    onEmpty: () => node.observer.event('nameHasNoRecords', fields),
  })
}

async function lookUp(
  network: Pick<Network, 'resolve'>,
  { host, port }: DnsName,
  signal: AbortSignal,
): Promise<LookupResult> {
  const options = { timeoutMs: lookupTimeoutMs, signal }
  if (port === undefined) {
    const { records, ttlMs } = await network.resolve(host, 'SRV', options)
    return { endpoints: preferredEndpoints(records), ttlMs }
  }
  const ipv4 = await network.resolve(host, 'A', options)
  if (ipv4.records.length > 0) {
    const endpoints = ipv4.records.map((address) => endpointAt(`${address}:${port}`))
    return { endpoints, ttlMs: ipv4.ttlMs }
  }
  // IPv6 is only a fallback, because a dual-stack host would otherwise count as two endpoints.
  const ipv6 = await network.resolve(host, 'AAAA', options)
  const endpoints = ipv6.records.map((address) => endpointAt(`[${address}]:${port}`))
  return { endpoints, ttlMs: Math.min(ipv4.ttlMs, ipv6.ttlMs) }
}

/**
 * The records with the lowest priority value. Weights are scaled to 1–1_000, because 0 means "rarely" in SRV but "no new
 * calls" here.
 */
function preferredEndpoints(records: readonly ServiceRecord[]): readonly Endpoint[] {
  const priority = Math.min(...records.map((record) => record.priority))
  const first = records.filter((record) => record.priority === priority)
  const weightMax = Math.max(1, ...first.map(({ weight }) => weight))
  return first.map(({ target, port, weight }) => ({
    ...endpointAt(`${target.replace(/\.$/, '')}:${port}`),
    weight: Math.max(1, Math.round((1_000 * weight) / weightMax)),
  }))
}
