/**
 * Endpoints from DNS, for services outside the registry. The name is resolved again when its TTL expires or an endpoint is
 * unreachable. NXDOMAIN empties the list, and a failed lookup leaves it unchanged.
 */

import { ClosedError, InvalidArgumentError } from '../../../core/errors/errors.ts'
import { requireText } from '../../../core/options/arguments.ts'
import type { HoldfastNode } from '../../../core/ports/node.ts'
import { backoffMs, withJitterMs } from '../../../core/runtime/backoff.ts'
import { isDnsName } from '../../../core/runtime/dns/name-resolver.ts'
import { trackOutage } from '../../../core/runtime/lifecycle/outage.ts'
import type { Network, ServiceRecord } from '../../../core/runtime/network.ts'
import { notifier } from '../../../core/runtime/notifier.ts'
import { sleep } from '../../../core/runtime/sleep.ts'
import type { EndpointsFrom } from '../discovery/discovery.ts'
import { endpointList } from '../discovery/endpoint-list.ts'
import type { FollowedEndpoints } from '../discovery/followed-endpoints.ts'
import { type Endpoint, endpointAt } from '../endpoint.ts'

const timeoutMs = 5_000
/** The least time between lookups, however short the TTL and however many calls fail. */
const lookupGapMs = 1_000
const retryBackoff = { baseMs: 1_000, capMs: 30_000, jitter: 'equal' } as const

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
  return followName(node, service, this)
}

function followName(node: HoldfastNode, service: string, name: DnsName): FollowedEndpoints {
  const { runtime, observer } = node
  const { timers, random, tasks } = runtime
  const closing = new AbortController()
  const lookups = trackOutage(node, {
    task: `the lookup of ${name.host}`,
    fields: { service, name: name.host },
    failedEvent: 'nameUnresolved',
    signal: closing.signal,
  })
  const list = endpointList()
  const rechecks = notifier(timers)
  let wasEmpty = false

  /** @returns the delay before the next lookup. */
  async function refresh(failures: number): Promise<{ readonly waitMs: number; failed: boolean }> {
    try {
      const { endpoints, ttlMs } = await lookUp(runtime.network, name, closing.signal)
      if (closing.signal.aborted) return { waitMs: 0, failed: false }
      const diff = list.replace(endpoints)
      if (diff !== undefined) {
        observer.event('endpointsChanged', { service, count: endpoints.length })
      }
      if (endpoints.length === 0 && !wasEmpty)
        observer.event('nameHasNoRecords', { service, name: name.host })
      wasEmpty = endpoints.length === 0
      list.settle()
      lookups.recovered()
      return { waitMs: withJitterMs(ttlMs, 0.1, random, 'dns-endpoints'), failed: false }
    } catch (error) {
      lookups.failed(error)
      const waitMs = backoffMs(retryBackoff, random, 'dns-endpoints', failures + 1)
      return { waitMs, failed: true }
    }
  }

  async function follow(): Promise<void> {
    const { signal } = closing
    for (let failures = 0; !signal.aborted; ) {
      rechecks.clear()
      const { waitMs, failed } = await refresh(failures)
      failures = failed ? failures + 1 : 0
      await sleep(timers, lookupGapMs, { signal, background: true }).catch(() => {})
      await rechecks.wait({
        timeoutMs: Math.max(0, waitMs - lookupGapMs),
        signal,
        background: true,
      })
    }
  }

  const done = new Promise<void>((resolve) => {
    tasks.spawn(`dns/${service}`, () => follow().finally(resolve))
  })

  return {
    endpoints: list.endpoints,
    subscribe: list.subscribe,
    ready: list.settled,
    recheck: rechecks.notify,
    close() {
      if (!closing.signal.aborted) {
        const reason = new ClosedError(`discovery of "${service}" was closed`)
        closing.abort(reason)
        list.close(reason)
      }
      return done
    },
  }
}

interface LookupResult {
  readonly endpoints: readonly Endpoint[]
  readonly ttlMs: number
}

async function lookUp(
  network: Pick<Network, 'resolve'>,
  { host, port }: DnsName,
  signal: AbortSignal,
): Promise<LookupResult> {
  const options = { timeoutMs, signal }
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
