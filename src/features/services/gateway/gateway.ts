/**
 * An API gateway: one port in front of many processes. It forwards HTTP and WebSocket to those that discovery finds, and
 * opens chosen procedures of services to clients of HTTP, Connect and gRPC.
 */

import { requireNode, requireText } from '../../../core/options/arguments.ts'
import type { HoldfastNode, Part, Running } from '../../../core/ports/node.ts'
import { withoutContext } from '../../../core/runtime/lifecycle/continuation.ts'
import { createLifecycle } from '../../../core/runtime/lifecycle/lifecycle.ts'
import { checkGatewayNames, type GatewayOptions, requireGateway } from './gateway-options.ts'
import type { GatewayServer } from './gateway-server.ts'
import { checkRouteNames, requireRoutes } from './route-options.ts'

export interface Gateway extends Running {
  /** The listening address, with the actual port. It is `undefined` before the start. */
  readonly address: string | undefined
  /**
   * Replaces all routes without closing a connection. Requests and WebSockets in flight finish on their old routes. If a
   * route is invalid or cannot be opened, it rejects and the old routes stay. Reloads take effect in the order of the calls.
   *
   * @example
   * const front = gateway(node, 'front', { listen: ':8080', routes: [{ path: '/*', to: 'web' }] })
   * await node.start()
   * await front.reload([
   *   { path: '/images/*', to: 'resizer' },
   *   { path: '/*', to: 'web' },
   * ])
   */
  reload(routes: GatewayOptions['routes']): Promise<void>
}

/**
 * Defines an API gateway: a load-balancing reverse proxy for HTTP and WebSocket, which can also expose services over
 * HTTP, Connect and gRPC.
 *
 * A proxied request other than GET, HEAD or OPTIONS is delivered at most once, unless its route has `idempotent` or
 * `retry`. The gateway listens from `node.start()`, which throws `configuration` if the port is taken.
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
  let { routes } = options
  const lifecycle = createLifecycle(`the gateway "${name}"`, {
    // A failure to open has gone to the caller of `start`.
    drain: async (drainMs) => (await opening?.catch(() => undefined))?.stop(drainMs),
  })

  return {
    role: 'source',
    ...lifecycle.running,
    get address() {
      return address
    },
    async reload(next) {
      requireRoutes(name, next)
      checkRouteNames(node, name, next)
      lifecycle.stopping.throwIfAborted()
      const copy = [...next]
      if (opening === undefined) routes = copy
      else {
        const server = await opening
        await withoutContext(node.runtime.timers, () => server.reload(copy))
      }
    },
    async start() {
      if (lifecycle.stopping.aborted) return
      opening = import('./node-gateway.ts').then((code) =>
        code.nodeGateway(node, name, { ...options, routes }),
      )
      address = (await opening).address
    },
  }
}
