/**
 * The network as clients and operators of a cluster use it: the shared port, with TLS if there are credentials.
 */
import { requireList, requireText } from '../../ports/arguments.ts'
import type { Runtime } from '../../runtime/runtime.ts'
import { requireLoopback } from '../../runtime/tls/credentials.ts'
import { withSlowHandshakes } from '../../runtime/tls/slow-handshakes.ts'
import { type ClusterCredentials, defaultClusterId, resolveTls } from './credentials.ts'
import { clientNetwork } from './shared-port.ts'

/** Returns a runtime whose network connects to members as a client. */
export function clientRuntime(runtime: Runtime, credentials: ClusterCredentials): Runtime {
  const network = clientNetwork(runtime.network)
  const secured = {
    tls: resolveTls(credentials),
    serverName: credentials.clusterId ?? defaultClusterId,
  }
  return {
    ...runtime,
    network: {
      ...network,
      connect: withSlowHandshakes(runtime.clock, (address, options) =>
        network.connect(address, { ...options, ...secured }),
      ),
    },
  }
}

/** @throws {InvalidArgumentError | ConfigurationError} The list is invalid, or an address needs credentials. */
export function requireMembers(members: readonly string[], credentials: ClusterCredentials): void {
  const isPlain = resolveTls(credentials) === undefined
  requireList('members', members, 1_000)
  for (const address of members) {
    requireText('a member’s address', address, 300)
    if (isPlain) requireLoopback('a member’s address', address, 'a secret or tls')
  }
}
