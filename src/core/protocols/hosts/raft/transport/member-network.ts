/**
 * The network between members, with TLS. A member is a peer whose certificate or pre-shared key has the name of the cluster.
 */
import { ConfigurationError } from '../../../../errors/errors.ts'
import { silentObserver } from '../../../../observability/observer.ts'
import { requireInteger, requireList } from '../../../../options/arguments.ts'
import type { ByteStream, Network } from '../../../../runtime/network.ts'
import { isPreShared, type NetworkTls, requireTls } from '../../../../runtime/tls/credentials.ts'
import { isUnfinishedHandshake } from '../../../../runtime/tls/refusals.ts'
import { withSlowHandshakes } from '../../../../runtime/tls/slow-handshakes.ts'
import type { RaftHostOptions } from '../options.ts'

type Credentials = Pick<RaftHostOptions, 'runtime' | 'observer' | 'tls' | 'secrets' | 'clusterId'>

/** @returns `undefined` without credentials. @throws {InvalidArgumentError | ConfigurationError} */
export function memberNetwork(options: Credentials): Network | undefined {
  const tls = resolveTls(options)
  if (tls === undefined) return undefined
  const { clusterId, observer = silentObserver } = options
  const { network, clock } = options.runtime

  function refused(remote: string, error: { readonly message: string }): void {
    const { message } = error
    if (isUnfinishedHandshake(error)) {
      observer.event('raftHandshakeUnfinished', { remote, message })
      return
    }
    const reason = 'credentials'
    observer.count('raftStrangersRefused', { reason })
    observer.event('raftStrangerRefused', {
      remote,
      reason,
      message,
      error: `${message}; check that both sides have the same credentials and the clusterId "${clusterId}"`,
    })
  }

  function refuse(stream: ByteStream): void {
    stream.destroy()
    const message = `"${stream.peerNames?.[0]}" is no member; expected the name "${clusterId}"`
    refused(stream.remote, { message })
  }

  return {
    ...network,
    connect: withSlowHandshakes(clock, (address, base) =>
      network.connect(address, { ...base, tls, serverName: clusterId }),
    ),
    listen: (address, accept) =>
      network.listen(
        address,
        (stream) => (stream.peerNames?.includes(clusterId) ? accept(stream) : refuse(stream)),
        { tls, refused },
      ),
  }
}

function resolveTls({ tls, secrets, clusterId }: Credentials): NetworkTls | undefined {
  if (tls !== undefined && !isPreShared(tls)) requireTls('tls', tls, 'mutual')
  if (secrets === undefined) return tls
  if (tls !== undefined)
    throw new ConfigurationError('both tls and secrets are given; expected one')
  requireList('secrets', secrets, 4)
  for (const secret of secrets)
    requireInteger('length of a secret in bytes', secret.length, 16, 1_024)
  return { scope: clusterId, keys: secrets.map((secret) => ({ name: clusterId, secret })) }
}
