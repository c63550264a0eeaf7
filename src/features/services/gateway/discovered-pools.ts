/**
 * Discovered pools: endpoint pools that follow discovery. Routes with the same service, balancer, protocol and `health` share one, and with it
 * the health checks and the count of requests in flight.
 */
import { CapabilityMissingError } from '../../../core/errors/errors.ts'
import type { HoldfastNode } from '../../../core/ports/node.ts'
import type { HttpUpstream } from '../../../core/runtime/http/exchange.ts'
import { powerOfTwo } from '../balancing/balancer.ts'
import { withWeightOverrides } from '../balancing/weight-overrides.ts'
import { type Discovery, discovery, findDiscovery } from '../discovery/discovery.ts'
import type { GatewayOptions } from './gateway-options.ts'
import { healthChecks } from './health-checks.ts'
import { type Route, tlsOf } from './route-options.ts'
import type { Backend, Backends } from './route-set.ts'
import { stickyPool } from './sticky-pool.ts'

interface OpenBackend {
  readonly backend: Promise<Backend>
  readonly closed: AbortController
}

export function discoveredPools(
  node: HoldfastNode,
  { health, slowStartMs }: GatewayOptions,
): Backends {
  const { runtime, observer } = node
  const opened = new Map<string, OpenBackend>()

  async function open(route: Route, signal: AbortSignal): Promise<Backend> {
    const { to: service, balancer = powerOfTwo() } = route
    const upstream = await openUpstream(node, route)
    signal.addEventListener('abort', () => upstream?.close())
    const discovered = findDiscovery(node, service) ?? (discovery(node, service) as Discovery)
    const { origin, foreignNamespace } = discovered
    const port = foreignNamespace === undefined ? node.port : undefined
    await discovered.start?.()
    signal.throwIfAborted()
    const checks = healthChecks(runtime, route, health, upstream)
    const pool = stickyPool(
      balancer,
      { runtime, observer, port, service, checks, slowStartMs },
      discovered.recheck,
    )
    const listed = { endpoints: () => discovered.current(), subscribe: () => () => {} }
    const weighted = withWeightOverrides(node, service, listed, signal)
    const update = (): void => pool.update(weighted.endpoints())
    weighted.subscribe(update)
    update()
    runtime.tasks.spawn(`endpoints of ${service}`, async () => {
      try {
        for await (const _ of discovered.watch({ signal })) update()
      } finally {
        pool.close()
      }
    })
    await pool.ready()
    return {
      pool,
      upstream,
      origin,
      namespace: encodeURIComponent(foreignNamespace ?? node.namespace),
    }
  }

  return {
    open(route) {
      const key = keyOf(route)
      const existing = opened.get(key)
      if (existing !== undefined) return existing.backend
      const closed = new AbortController()
      const backend = open(route, closed.signal)
      opened.set(key, { backend, closed })
      return backend
    },
    keepOnly(routes) {
      const kept = new Set(routes.map(keyOf))
      for (const [key, { closed }] of opened) {
        if (kept.has(key)) continue
        opened.delete(key)
        closed.abort()
      }
    },
  }
}

function keyOf(route: Route): string {
  const { to, balancer = powerOfTwo(), protocol = 'http/1.1' } = route
  return JSON.stringify([to, balancer, protocol, tlsOf(route), route.health])
}

async function openUpstream(
  { runtime: { network } }: HoldfastNode,
  route: Route,
): Promise<HttpUpstream | undefined> {
  const options = { isHttp2: route.protocol === 'http/2', tls: tlsOf(route) }
  if (!options.isHttp2 && options.tls === undefined) return undefined
  if (network.httpUpstream !== undefined) return network.httpUpstream(options)
  throw new CapabilityMissingError(`the route "${route.path}" needs a runtime with TLS and HTTP/2`)
}
