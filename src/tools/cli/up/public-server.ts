/**
 * The public HTTP server of `holdfast up` serves the process API and the console. It proxies all other requests to the front
 * service, so the port stays open while instances restart.
 */

import { ConfigurationError } from '../../../core/errors/errors.ts'
import { tellAll } from '../../../core/observability/observer.ts'
import { httpServer, type NodeHttpServer } from '../../../core/runtime/nodejs/http/http-server.ts'
import { formatAddress } from '../../../core/runtime/nodejs/network-address.ts'
import { nodeRuntime } from '../../../core/runtime/nodejs/node-runtime.ts'
import { standardErrorEvents } from '../../../core/runtime/nodejs/observers/standard-error.ts'
import { roundRobin } from '../../../features/services/balancing/balancer.ts'
import { endpointAt } from '../../../features/services/endpoint.ts'
import {
  type GatewayContext,
  gatewayServer,
} from '../../../features/services/gateway/gateway-server.ts'
import type { RouteTargets } from '../../../features/services/gateway/route-set.ts'
import { stickyPool } from '../../../features/services/gateway/sticky-pool.ts'
import type { Access } from '../../console/server/access.ts'
import { createConsole } from '../../console/server/console.ts'
import type { Plan } from './plan.ts'
import { createProcessApi } from './process-api.ts'
import type { Supervisor } from './supervisor.ts'

export interface PublicServer {
  /** `host:port`, the real port even if 0 was asked for. */
  readonly address: string
  /** Closes the open WebSockets, and later ones, with 1001. */
  closeWebSockets(): void
  close(): Promise<void>
}

/** The timeout frees the clients of a paused instance. `access` has already checked the origin. */
const routeDefaults = { path: '/*', timeoutMs: 15_000, attemptsMax: 1, origins: ['*'] }
/** The front service limits its bodies itself. */
const bodyBytesMax = 2 ** 40
const drainMs = 5_000

/** @throws {ConfigurationError} if the port cannot be bound. */
export async function openPublicServer(
  supervisor: Supervisor,
  plan: Plan,
  { host, port, access }: { readonly host: string; readonly port: number; readonly access: Access },
): Promise<PublicServer> {
  const console = createConsole({
    name: plan.name,
    page: plan.page,
    access,
    ask: supervisor.ask,
    sendsSignals: true,
    processes: supervisor.statuses,
    snapshots: () => supervisor.snapshots(400),
  })
  supervisor.subscribe(console.refresh)
  const processes = createProcessApi(supervisor, access)
  let server: NodeHttpServer | undefined
  const context: GatewayContext = {
    ...createRouteTargets(supervisor, plan.front),
    async serveHttp(options) {
      server = await httpServer(
        options,
        (request, response) =>
          // This check also protects the front service from cross-origin requests.
          !access.admits(request, response) ||
          processes.handle(request, response) ||
          console.handle(request, response),
      )
      return server
    },
    // The shape of all other errors on this port.
    documentOf: (document) => ({
      error: { code: document.code, message: document.detail, outcome: document.outcome },
    }),
  }
  const routes = [{ ...routeDefaults, to: plan.front }]
  const options = { listen: formatAddress(host, port), routes, bodyBytesMax }
  const gateway = await gatewayServer(context, plan.name, options).catch((error: unknown) => {
    throw toListenError(error, host, port)
  })
  return {
    address: formatAddress(host, Number(gateway.address.split(':').at(-1))),
    closeWebSockets: () => server?.closeWebSockets(),
    async close() {
      console.close()
      await gateway.stop(drainMs)
    },
  }
}

/** The supervisor takes the place of discovery. */
function createRouteTargets(supervisor: Supervisor, service: string): RouteTargets {
  const runtime = nodeRuntime()
  const observer = tellAll([standardErrorEvents()])
  const pool = stickyPool(roundRobin(), { runtime, observer, service })
  supervisor.subscribe(() => {
    const ready = supervisor
      .statuses()
      .filter((status) => status.service === service && status.state === 'ready')
    pool.update(ready.flatMap(({ httpAddress }) => httpAddress ?? []).map(endpointAt))
  })
  return { runtime, observer, backends: { open: async () => ({ pool }), keepOnly() {} } }
}

function toListenError(error: unknown, host: string, port: number): unknown {
  const { cause } = error as { readonly cause?: NodeJS.ErrnoException }
  if (cause === undefined) return error
  const reason =
    cause.code === 'EADDRINUSE'
      ? 'is taken; stop the process that uses it, or choose another with --port (0 takes any free one)'
      : `cannot be had: ${cause.message}`
  return new ConfigurationError(`port ${port} on ${host} ${reason}`, { cause })
}
