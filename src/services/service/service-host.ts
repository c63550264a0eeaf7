/**
 * One RPC server for all services of a node: it listens when the first of them starts, and closes when the node has
 * stopped everything that its handlers may use.
 */

import type { HoldfastNode, Part } from '../../ports/node.ts'
import { withoutContext } from '../../runtime/lifecycle/continuation.ts'
import { createLifecycle } from '../../runtime/lifecycle/lifecycle.ts'
import { openOnce } from '../../runtime/lifecycle/open-once.ts'
import { recentCalls } from '../rpc/server/response-cache.ts'
import { type RpcServer, rpcServer } from '../rpc/server.ts'

export interface ServiceHost {
  server(): Promise<RpcServer>
}

export function serviceHost(node: HoldfastNode): ServiceHost {
  return node.part('rpc server', 'of this node', {}, () => hostPart(node))
}

function hostPart(node: HoldfastNode): ServiceHost & Part {
  const { runtime, observer, strict, endpoint, namespace } = node
  const { listen: address, tls } = endpoint
  const server = openOnce(() =>
    withoutContext(runtime.timers, () =>
      rpcServer(runtime, {
        address,
        tls,
        namespace,
        observer,
        strict,
        idempotency: recentCalls(runtime),
      }),
    ),
  )
  const lifecycle = createLifecycle('the RPC server of the node', {
    close: async (_, drainMs) =>
      (await server.settled())?.drain({ timeoutMs: Math.min(drainMs, 3_600_000) }),
  })
  return {
    ...lifecycle.running,
    server: () => (lifecycle.signal.aborted ? Promise.reject(lifecycle.signal.reason) : server()),
  }
}
