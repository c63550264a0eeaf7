/**
 * An API gateway: one port in front of many processes. It forwards HTTP and WebSocket to those that discovery finds, and
 * opens chosen procedures of services to clients of HTTP, Connect and gRPC.
 */
import { ClosedError } from '../../errors.ts'
import { drainMsOf, requireNode, requireText } from '../../ports/arguments.ts'
import type { HoldfastNode, Part, Running } from '../../ports/node.ts'
import { type GatewayOptions, requireGateway } from './gateway-options.ts'
import type { GatewayServer } from './gateway-server.ts'

export interface Gateway extends Running {
  /** With the real port; `undefined` before the start. */
  readonly address: string | undefined
}

/** Defines the gateway. It listens from `node.start()` on, which throws `configuration` if the port is taken. */
export function gateway(node: HoldfastNode, name: string, options: GatewayOptions): Gateway {
  requireNode(node)
  requireText('name of the gateway', name, 100)
  requireGateway(name, options)
  return node.part('gateway', name, options, () => gatewayPart(node, name, options))
}

function gatewayPart(node: HoldfastNode, name: string, options: GatewayOptions): Gateway & Part {
  const over = new AbortController()
  let opening: Promise<GatewayServer> | undefined
  let stopping: Promise<void> | undefined
  let address: string | undefined

  async function stop(drainMs: number): Promise<void> {
    const server = await opening?.catch(() => undefined)
    await server?.stop(drainMs)
    over.abort(new ClosedError(`the gateway "${name}" was stopped`))
  }

  return {
    role: 'source',
    signal: over.signal,
    get address() {
      return address
    },
    async start() {
      if (stopping !== undefined) return
      opening = import('./gateway-server.ts').then((code) =>
        code.gatewayServer(node, name, options),
      )
      address = (await opening).address
    },
    stop(stopOptions) {
      const drainMs = drainMsOf(stopOptions)
      stopping ??= stop(drainMs)
      return stopping
    },
    async [Symbol.asyncDispose]() {
      await this.stop()
    },
  }
}
