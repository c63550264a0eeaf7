/**
 * One RPC server for all services of a node: it listens when the first of them starts, and closes when the node has
 * stopped everything that its handlers may use.
 */
import { ClosedError } from '../../errors.ts'
import type { HoldfastNode, Part } from '../../ports/node.ts'
import { recentCalls } from '../rpc/server/response-cache.ts'
import { type RpcServer, rpcServer } from '../rpc/server.ts'

export interface ServiceHost {
  server(): Promise<RpcServer>
}

export function serviceHost(node: HoldfastNode): ServiceHost {
  return node.part('rpc server', 'of this node', {}, () => hostPart(node))
}

function hostPart({ runtime, observer, endpoint }: HoldfastNode): ServiceHost & Part {
  const over = new AbortController()
  let opening: Promise<RpcServer> | undefined

  return {
    server() {
      if (over.signal.aborted) return Promise.reject(over.signal.reason)
      opening ??= rpcServer(runtime, {
        address: endpoint.listen,
        tls: endpoint.tls,
        observer,
        idempotency: recentCalls(runtime),
      }).catch((error: unknown) => {
        opening = undefined
        throw error
      })
      return opening
    },
    signal: over.signal,
    async stop({ drainMs = 10_000 } = {}) {
      over.abort(new ClosedError('the node was stopped, and with it its RPC server'))
      const server = await opening?.catch(() => undefined)
      await server?.drain({ timeoutMs: Math.min(drainMs, 3_600_000) })
    },
    async [Symbol.asyncDispose]() {
      await this.stop()
    },
  }
}
