/**
 * The network as clients and operators of a cluster use it: the shared port, with TLS if there are credentials.
 */
import { ConfigurationError, isHoldfastError, UnavailableError } from '../../core/errors/errors.ts'
import { requireList, requireText } from '../../core/options/arguments.ts'
import type { Runtime } from '../../core/runtime/runtime.ts'
import { requireLoopback } from '../../core/runtime/tls/credentials.ts'
import { withSlowHandshakes } from '../../core/runtime/tls/slow-handshakes.ts'
import { type ClusterCredentials, defaultClusterId, resolveTls } from './credentials.ts'
import { clientNetwork } from './shared-port.ts'

/** Returns a runtime whose network connects to members as a client. */
export function clientRuntime(runtime: Runtime, credentials: ClusterCredentials): Runtime {
  const network = clientNetwork(runtime.network)
  const secured = {
    tls: resolveTls(credentials),
    serverName: credentials.clusterId ?? defaultClusterId,
  }
  const connect = withSlowHandshakes(runtime.clock, (address, options) =>
    network.connect(address, { ...options, ...secured }),
  )
  return {
    ...runtime,
    network: {
      ...network,
      connect: (address, options) =>
        connect(address, options).catch((error: unknown) => {
          throw withClusterId(error, secured.serverName)
        }),
    },
  }
}

/** The `clusterId` is part of the TLS handshake, so a wrong one looks like a wrong secret or certificate. */
function withClusterId(error: unknown, clusterId: string): unknown {
  if (!isHoldfastError(error)) return error
  const { message } = error
  const text = `${message}. Check also that the members have this client's clusterId, "${clusterId}": a restored cluster has a new one`
  if (error.code === 'configuration' && message.includes('pre-shared key'))
    return new ConfigurationError(text, { cause: error })
  const isWrongName = message.includes(`subjectAltName DNS:${clusterId}`)
  return isWrongName ? new UnavailableError(text, { cause: error }) : error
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
