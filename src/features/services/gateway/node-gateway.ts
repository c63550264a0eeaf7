/**
 * The gateway of a node: its routes lead to what discovery finds, and to the node's services.
 */
import { CapabilityMissingError } from '../../../core/errors/errors.ts'
import type { HoldfastNode } from '../../../core/ports/node.ts'
import { isLoopback } from '../../../core/runtime/tls/credentials.ts'
import { isLocalName } from '../access/cross-site.ts'
import { discoveredPools } from './discovered-pools.ts'
import type { GatewayOptions } from './gateway-options.ts'
import { type GatewayContext, type GatewayServer, gatewayServer } from './gateway-server.ts'

export async function nodeGateway(
  node: HoldfastNode,
  name: string,
  options: GatewayOptions,
): Promise<GatewayServer> {
  const { runtime, observer } = node
  const { serveHttp } = runtime.network
  if (serveHttp === undefined) {
    throw new CapabilityMissingError(`the gateway "${name}" needs a runtime with an HTTP server`)
  }
  const context: GatewayContext = {
    runtime,
    observer,
    serveHttp,
    isServed: hostCheck(options),
    backends: discoveredPools(node, options),
    serviceEndpoints: async (...args) =>
      (await import('../api-endpoints/service-endpoints.ts')).createServiceEndpoints(node, ...args),
  }
  return gatewayServer(context, name, options)
}

function hostCheck({ hosts, listen, tls, proxyHops }: GatewayOptions): GatewayContext['isServed'] {
  if (hosts === undefined) return isLoopback(listen) && !tls && !proxyHops ? isLocalName : undefined
  const served = new Set(hosts.map((host) => host.toLowerCase()))
  return (host) => served.has(host)
}
