/**
 * `holdfast console`: the console on a server of its own, until a signal arrives.
 */
import { once } from 'node:events'
import { createServer } from 'node:http'
import type { AddressInfo } from 'node:net'
import process from 'node:process'
import { errorMessage } from '../../../core/errors/describe-error.ts'
import { UnavailableError } from '../../../core/errors/errors.ts'
import { trackOutage } from '../../../core/runtime/lifecycle/outage.ts'
import { formatAddress } from '../../../core/runtime/nodejs/network-address.ts'
import { getInspector } from '../../console/peers/inspectable.ts'
import { createPeerViews } from '../../console/peers/peer-views.ts'
import { createAccess } from '../../console/server/access.ts'
import { createConsole } from '../../console/server/console.ts'
import { createStoredWork } from '../../console/work/stored-work.ts'
import { stopRequested } from '../stop-request.ts'
import { openNode } from '../store/open-node.ts'
import type { StoreValues } from '../store/store-options.ts'
import { consoleUrl, resolveToken } from '../up/console-token.ts'

export interface ConsoleRequest extends StoreValues {
  readonly host: string
  readonly port: number
  readonly names: readonly string[] | undefined
  readonly isReadOnly: boolean
}

const idleMs = 3_600_000

/** @returns the exit code. */
export async function serveConsole(request: ConsoleRequest): Promise<number> {
  const { host, port, names = [], isReadOnly } = request
  const token = resolveToken(host, process.env.HOLDFAST_TOKEN)
  const access = createAccess({ listensOn: host, names, token: token.value })
  const node = await openNode(request)
  // The node is never started, so it queries other processes without registering itself.
  const inspector = getInspector(node, { secret: process.env.HOLDFAST_INSPECT_SECRET || undefined })
  const views = node.hasEngine('registry')
    ? createPeerViews(node, inspector)
    : { name: node.namespace, processes: () => [], snapshots: async () => ({}) }
  const pages = createConsole({
    ...views,
    access,
    idleMs,
    ask: inspector.ask,
    work: createStoredWork(node),
    outage: trackOutage(node, { task: 'the console', signal: inspector.signal }),
    role: isReadOnly ? 'view' : 'act',
  })
  const server = createServer((incoming, response) => {
    if (!pages.handle(incoming, response)) response.writeHead(404).end()
  })
  try {
    const stopping = stopRequested()
    await once(server.listen(port, host), 'listening').catch((cause: unknown) => {
      const message = `cannot listen on ${formatAddress(host, port)}: ${errorMessage(cause)}; choose another with --port`
      throw new UnavailableError(message, { cause })
    })
    const address = formatAddress(host, (server.address() as AddressInfo).port)
    const url = token.made ? consoleUrl(address, token.value) : `http://${address}/`
    process.stdout.write(`the console of "${node.namespace}" is ready: ${url}\n`)
    await stopping
    return 0
  } finally {
    pages.close()
    server.close().closeAllConnections()
    await node.stop()
  }
}
