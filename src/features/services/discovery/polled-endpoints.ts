/**
 * Follows a list of endpoints that must be asked for, such as that of DNS. The lookup is repeated when its answer expires or an
 * endpoint is unreachable. A failed lookup leaves the list unchanged.
 */
import { ClosedError } from '../../../core/errors/errors.ts'
import type { HoldfastNode } from '../../../core/ports/node.ts'
import { backoffMs, withJitterMs } from '../../../core/runtime/backoff.ts'
import { type OutageOptions, trackOutage } from '../../../core/runtime/lifecycle/outage.ts'
import { notifier } from '../../../core/runtime/notifier.ts'
import { sleep } from '../../../core/runtime/sleep.ts'
import type { Endpoint } from '../endpoint.ts'
import { endpointList } from './endpoint-list.ts'
import type { FollowedEndpoints } from './followed-endpoints.ts'

export const lookupTimeoutMs = 5_000
/** The least time between lookups, however short the TTL and however many calls fail. */
const lookupGapMs = 1_000
const retryBackoff = { baseMs: 1_000, capMs: 30_000, jitter: 'equal' } as const

export interface LookupResult {
  readonly endpoints: readonly Endpoint[]
  readonly ttlMs: number
}

export interface EndpointLookup {
  /** How failed lookups are reported. */
  readonly outage: Omit<OutageOptions, 'signal'>
  /** It must settle within `lookupTimeoutMs`, and when the signal aborts. */
  lookUp(signal: AbortSignal): Promise<LookupResult>
  /** Called when a lookup finds no endpoint, and the one before did, or was the first. */
  onEmpty(): void
}

export function pollEndpoints(
  node: HoldfastNode,
  service: string,
  lookup: EndpointLookup,
): FollowedEndpoints {
  const { timers, random, tasks } = node.runtime
  const closing = new AbortController()
  const { signal } = closing
  const outage = trackOutage(node, { ...lookup.outage, signal })
  const list = endpointList()
  const rechecks = notifier(timers)
  let wasEmpty = false
  let failures = 0

  function accept(endpoints: readonly Endpoint[]): void {
    const diff = list.replace(endpoints)
    if (diff !== undefined)
      node.observer.event('endpointsChanged', { service, count: endpoints.length })
    const isEmpty = endpoints.length === 0
    if (isEmpty && !wasEmpty) lookup.onEmpty()
    wasEmpty = isEmpty
    list.settle()
    outage.recovered()
  }

  /** @returns the delay before the next lookup. */
  async function refresh(): Promise<number> {
    try {
      const { endpoints, ttlMs } = await lookup.lookUp(signal)
      if (signal.aborted) return 0
      accept(endpoints)
      failures = 0
      return withJitterMs(ttlMs, 0.1, random, 'dns-endpoints')
    } catch (error) {
      outage.failed(error)
      failures += 1
      return backoffMs(retryBackoff, random, 'dns-endpoints', failures)
    }
  }

  async function follow(): Promise<void> {
    while (!signal.aborted) {
      rechecks.clear()
      const waitMs = await refresh()
      await sleep(timers, lookupGapMs, { signal, background: true }).catch(() => {})
      const timeoutMs = Math.max(0, waitMs - lookupGapMs)
      await rechecks.wait({ timeoutMs, signal, background: true })
    }
  }

  const done = new Promise<void>((resolve) => {
    tasks.spawn(`lookups/${service}`, () => follow().finally(resolve))
  })

  return {
    endpoints: list.endpoints,
    subscribe: list.subscribe,
    ready: list.settled,
    recheck: rechecks.notify,
    close() {
      if (!signal.aborted) {
        const reason = new ClosedError(`discovery of "${service}" was closed`)
        closing.abort(reason)
        list.close(reason)
      }
      return done
    },
  }
}
