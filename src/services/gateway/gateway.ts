/**
 * An API gateway: one port in front of many processes. It forwards HTTP and WebSocket to those that discovery finds, and
 * opens chosen procedures of services to clients of HTTP, Connect and gRPC.
 */

import { requireNode, requireText } from '../../ports/arguments.ts'
import type { HoldfastNode, Part, Running } from '../../ports/node.ts'
import { withoutContext } from '../../runtime/lifecycle/continuation.ts'
import { lifecycle } from '../../runtime/lifecycle/lifecycle.ts'
import { checkGatewayNames, type GatewayOptions, requireGateway } from './gateway-options.ts'
import type { GatewayServer } from './gateway-server.ts'

export interface Gateway extends Running {
  /** The listening address, with the actual port. It is `undefined` before the start. */
  readonly address: string | undefined
}

/**
 * Defines an API gateway: a load-balancing reverse proxy for HTTP and WebSocket, which can also expose services over
 * HTTP, Connect and gRPC.
 *
 * A proxied request other than GET, HEAD or OPTIONS is delivered at most once, unless its route is `idempotent`. The
 * gateway listens from `node.start()`, which throws `configuration` if the port is taken.
 *
 * @example
 * gateway(node, 'front', {
 *   listen: ':8080',
 *   routes: [
 *     { path: '/images/*', to: 'resizer' },
 *     { path: '/*', to: 'web', sticky: 'cookie' },
 *   ],
 * })
 * await node.start()
 */
export function gateway(node: HoldfastNode, name: string, options: GatewayOptions): Gateway {
  requireNode(node)
  requireText('name of the gateway', name, 100)
  requireGateway(name, options)
  checkGatewayNames(node, name, options)
  return node.part('gateway', name, options, () => gatewayPart(node, name, options))
}

function gatewayPart(node: HoldfastNode, name: string, options: GatewayOptions): Gateway & Part {
  let opening: Promise<GatewayServer> | undefined
  let address: string | undefined
  const life = lifecycle(`the gateway "${name}"`, {
    // A failure to open has gone to the caller of `start`.
    drain: async (drainMs) => (await opening?.catch(() => undefined))?.stop(drainMs),
  })

  return {
    role: 'source',
    ...life.running,
    get address() {
      return address
    },
    async start() {
      if (life.stopping.aborted) return
      opening = import('./gateway-server.ts').then((code) =>
        withoutContext(node.runtime.timers, () => code.gatewayServer(node, name, options)),
      )
      address = (await opening).address
    },
  }
}
