/**
 * The public HTTP server of `holdfast up`: health, the list of processes and the power to kill one,
 * the console, and everything else passed to the front service.
 */
import { createServer, type Server } from 'node:http'
import { type Access, consoleOf } from '../../console/server/index.ts'
import { ConfigurationError } from '../../errors.ts'
import type { Plan } from './plan.ts'
import { processApi } from './process-api.ts'
import { frontProxy } from './reverse-proxy.ts'
import type { Supervisor } from './supervisor.ts'

export interface PublicServer {
  /** `host:port`, the real port even if 0 was asked for. */
  readonly address: string
  close(): Promise<void>
}

/** @throws {ConfigurationError} the port cannot be had. */
export async function openPublicServer(
  supervisor: Supervisor,
  plan: Plan,
  { host, port, access }: { readonly host: string; readonly port: number; readonly access: Access },
): Promise<PublicServer> {
  const proxy = frontProxy(supervisor, plan.front)
  const console = consoleOf({
    name: plan.name,
    page: plan.page,
    access,
    ask: supervisor.ask,
    processes: supervisor.statuses,
    snapshots: () => supervisor.snapshots(400),
  })
  supervisor.subscribe(console.refresh)
  const processes = processApi(supervisor, access)
  let closing = false
  const server = createServer((request, response) => {
    response.once('close', () => {
      if (closing) server.closeIdleConnections()
    })
    // The front service is behind the same port: a page of another site must not reach it either.
    if (!access.admits(request, response)) return
    if (processes.answer(request, response) || console.answer(request, response)) return
    return proxy.take(request, response)
  })
  await listening(server, host, port)
  const bound = server.address()
  const realPort = typeof bound === 'object' && bound !== null ? bound.port : port
  return {
    address: `${host.includes(':') ? `[${host}]` : host}:${realPort}`,
    async close() {
      closing = true
      console.close()
      const closed = new Promise<void>((resolve) => server.close(() => resolve()))
      server.closeIdleConnections()
      const hammer = setTimeout(() => server.closeAllConnections(), 5_000)
      await closed
      clearTimeout(hammer)
      proxy.close()
    },
  }
}

function listening(server: Server, host: string, port: number): Promise<void> {
  return new Promise((resolve, reject) => {
    server.once('error', (cause: NodeJS.ErrnoException) => {
      const why =
        cause.code === 'EADDRINUSE'
          ? 'is taken; stop the process that uses it, or choose another with --port (0 takes any free one)'
          : `cannot be had: ${cause.message}`
      reject(new ConfigurationError(`port ${port} on ${host} ${why}`, { cause }))
    })
    server.listen(port, host, () => {
      server.removeAllListeners('error')
      resolve()
    })
  })
}
