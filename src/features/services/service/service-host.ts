/**
 * One RPC server for all services of a node: it listens when the first of them starts, and closes when the node has
 * stopped everything that its handlers may use.
 */

import { ClosedError } from '../../../core/errors/errors.ts'
import type { HoldfastNode, Part } from '../../../core/ports/node.ts'
import type { LeaseHolder } from '../../../core/primitives/lease/lease-holder.ts'
import { createLifecycle } from '../../../core/runtime/lifecycle/lifecycle.ts'
import { openOnce } from '../../../core/runtime/lifecycle/open-once.ts'
import { recentCalls } from '../rpc/server/response-cache.ts'
import { type RpcServer, rpcServer } from '../rpc/server.ts'

export interface ServiceHost {
  server(): Promise<RpcServer>
  /** The holders of the keys of ordered calls. They close with the server. */
  readonly keyHolders: Set<LeaseHolder>
}

export function serviceHost(node: HoldfastNode): ServiceHost {
  return node.part('rpc server', 'of this node', {}, () => hostPart(node))
}

function hostPart(node: HoldfastNode): ServiceHost & Part {
  const { runtime, observer, endpoint, namespace } = node
  const { listen: address, tls } = endpoint
  const server = openOnce(() =>
    rpcServer(runtime, {
      address,
      tls,
      namespace,
      observer,
      idempotency: recentCalls(runtime),
    }),
  )
  const keyHolders = new Set<LeaseHolder>()
  const lifecycle = createLifecycle('the RPC server of the node', {
    async close(reason, drainMs) {
      await (await server.settled())?.drain({ timeoutMs: Math.min(drainMs, 3_600_000) })
      await Promise.all(
        [...keyHolders].map((holder) => holder.close(new ClosedError(reason.message))),
      )
    },
  })
  return {
    ...lifecycle.running,
    keyHolders,
    server: () => (lifecycle.signal.aborted ? Promise.reject(lifecycle.signal.reason) : server()),
  }
}
