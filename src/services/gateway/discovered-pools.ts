/**
 * Discovered pools: endpoint pools that follow discovery. Routes with the same service and balancer share one, and with it
 * the health checks and the count of requests in flight.
 */
import type { HoldfastNode, Part } from '../../ports/node.ts'
import { type Balancer, powerOfTwo } from '../balancing/balancer.ts'
import { discovery, type Endpoints } from '../discovery/discovery.ts'
import type { ActiveChecks } from '../health/active-checks.ts'
import { type EndpointPool, endpointPool } from './endpoint-pool.ts'
import type { GatewayOptions, Route } from './gateway-options.ts'

/** @returns gives the pool of a route, with its first list. Pools end with `signal`. */
export function discoveredPools(
  node: HoldfastNode,
  { health, slowStartMs }: GatewayOptions,
  signal: AbortSignal,
): (route: Route) => Promise<EndpointPool> {
  const { runtime, observer, port } = node
  const pools = new Map<string, Promise<EndpointPool>>()
  const checks = health && httpChecks(node, health)

  async function open(service: string, balancer: Balancer): Promise<EndpointPool> {
    // The program's own discovery of that name may have a file, or ask DNS.
    const found = (node.findPart('discovery', service) ?? discovery(node, service)) as Endpoints &
      Part
    await found.start?.()
    signal.throwIfAborted()
    const pool = endpointPool(balancer, { runtime, observer, port, service, checks, slowStartMs })
    pool.update(found.current())
    runtime.tasks.spawn(`endpoints of ${service}`, async () => {
      try {
        for await (const endpoints of found.watch({ signal })) pool.update(endpoints)
      } finally {
        pool.close()
      }
    })
    await pool.ready()
    return pool
  }

  return ({ to, balancer = powerOfTwo() }) => {
    const key = JSON.stringify([to, balancer])
    const pool = pools.get(key) ?? open(to, balancer)
    pools.set(key, pool)
    return pool
  }
}

function httpChecks(
  { runtime: { network } }: HoldfastNode,
  { path, everyMs }: NonNullable<GatewayOptions['health']>,
): ActiveChecks {
  const timeoutMs = Math.min(Math.max(everyMs, 1_000), 10_000)
  return {
    everyMs,
    timeoutMs,
    async probe({ address }, signal) {
      const host = address.replace(/^\[|\]?:\d+$/g, '').toLowerCase()
      const asked = {
        url: `http://${address}${path}`,
        address: host,
        headers: {},
        timeoutMs,
        signal,
      }
      const { status } = await network.request({ method: 'GET', ...asked })
      return status >= 200 && status < 300
    },
  }
}
