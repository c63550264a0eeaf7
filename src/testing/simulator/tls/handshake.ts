/**
 * A simulated TLS handshake. It rejects wrong credentials as a real one does, but encrypts nothing. Certificates are JSON
 * descriptions, because not every platform of the simulator can parse X.509.
 */
import { ConfigurationError } from '../../../core/errors/errors.ts'
import {
  isPreShared,
  loadTls,
  type NetworkTls,
  type PreSharedKeys,
  type Tls,
} from '../../../core/runtime/tls/credentials.ts'
import {
  authorityProblem,
  type CertificateInfo,
  handshakeError,
  keyRefusedError,
  nameProblem,
  notAccepted,
  validityProblem,
} from '../../../core/runtime/tls/refusals.ts'

export interface SimulatedCertificateOptions {
  /** The authority that signs the certificate, and that its holder trusts. Default `authority`. */
  readonly authority?: string
  /** The expiry time, by the wall clock of the verifying machine. Default: no expiry. */
  readonly validUntilMs?: number
}

const prefix = 'simulated '

/** Creates the `tls` option for a simulation. The first name is the caller's identity. */
export function simulatedCertificate(
  names: readonly string[],
  {
    authority = 'authority',
    validUntilMs = Number.MAX_SAFE_INTEGER,
  }: SimulatedCertificateOptions = {},
): Required<Tls> {
  const cert = prefix + JSON.stringify({ names, authority, validFromMs: 0, validUntilMs })
  return { ca: `${authority}\n`, cert, key: 'simulated' }
}

interface Certificate extends CertificateInfo {
  readonly authority: string
  readonly trusted: readonly string[]
  /** The holder's wall time. */
  readonly nowMs: number
}

export type Credentials = PreSharedKeys | Certificate

/** @throws {ConfigurationError} the local certificate is invalid. */
export async function loadCredentials(tls: NetworkTls, wallMs: () => number): Promise<Credentials> {
  if (isPreShared(tls)) return tls
  const { ca, cert = '' } = await loadTls(tls, 'mutual')
  if (!cert.startsWith(prefix)) {
    throw new ConfigurationError(
      'tls.cert cannot be read in a world; expected simulatedCertificate(…)',
    )
  }
  const certificate: Certificate = {
    ...JSON.parse(cert.slice(prefix.length)),
    trusted: ca.split('\n'),
    nowMs: wallMs(),
  }
  const problem = validityProblem(certificate, certificate.nowMs) ?? nameProblem(certificate)
  if (problem !== undefined) throw new ConfigurationError(`tls.cert: ${problem}`)
  return certificate
}

export interface Peer {
  readonly address: string
  /** `undefined` if the peer does not use TLS. */
  readonly presented: Credentials | undefined
}

/** For each side, the names of its peer or an error. */
export type HandshakeResult = Readonly<Record<'client' | 'server', readonly string[] | Error>>

export function handshake(client: Peer, server: Peer, serverName: string): HandshakeResult {
  const offered = client.presented
  const serverSide = server.presented
  const refused = (byClient = notAccepted, byServer = notAccepted): HandshakeResult => ({
    client: handshakeError(server.address, byClient),
    server: handshakeError(client.address, byServer),
  })
  if (offered === undefined || serverSide === undefined) return refused()
  if ('keys' in offered && 'keys' in serverSide) {
    const [first] = offered.keys
    const key = serverSide.keys.find(({ secret }) => secret.join() === first?.secret.join())
    if (first && key && serverSide.scope === offered.scope)
      return { client: [first.name], server: [key.name] }
    const unknown = handshakeError(client.address, 'expected one of our pre-shared keys')
    return { client: keyRefusedError(server.address), server: unknown }
  }
  if ('keys' in offered || 'keys' in serverSide) return refused()
  const byClient = trustProblem(serverSide, offered) ?? nameProblem(serverSide, serverName)
  const byServer = trustProblem(offered, serverSide)
  if (byClient !== undefined || byServer !== undefined) return refused(byClient, byServer)
  return { client: serverSide.names, server: offered.names }
}

function trustProblem(certificate: Certificate, verifier: Certificate): string | undefined {
  if (verifier.trusted.includes(certificate.authority))
    return validityProblem(certificate, verifier.nowMs)
  return authorityProblem(certificate, `signed by "${certificate.authority}"`)
}
