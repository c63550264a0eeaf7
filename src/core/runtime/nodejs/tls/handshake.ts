/**
 * The TLS 1.3 handshake over a connected socket, from both sides, by `node:tls`.
 *
 * In TLS 1.3 a client is done before the server has looked at its certificate. A request sent then, and refused, would have
 * an unknown outcome. So the server sends one byte when it has accepted, and the client waits for that.
 */

import { hkdfSync } from 'node:crypto'
import type { Socket } from 'node:net'
import {
  type ConnectionOptions,
  connect,
  createSecureContext,
  createServer,
  type TLSSocket,
} from 'node:tls'
import { errorMessage } from '../../../errors/describe-error.ts'
import { ConfigurationError } from '../../../errors/errors.ts'
import {
  isPreShared,
  loadTls,
  type MutualTls,
  type NetworkTls,
  type PreSharedKeys,
  type Tls,
} from '../../tls/credentials.ts'
import {
  handshakeError,
  keyRefusedError,
  nameProblem,
  notAccepted,
  unfinishedHandshakeError,
} from '../../tls/refusals.ts'
import {
  parseCertificate,
  readPeerCertificate,
  requireValid,
  watchServerCertificate,
} from './certificates.ts'

export interface SecureConnection {
  readonly socket: TLSSocket
  readonly peerNames: readonly string[]
  readonly peerValidUntilMs?: number | undefined
}

/** Also the version of this convention. */
const acceptedByte = 1
const hungUp = 'it closed the connection during the handshake'
const baseOptions = { minVersion: 'TLSv1.3', rejectUnauthorized: true } as const
/** OpenSSL ties a pre-shared key to SHA-256. No authority is trusted. */
const pskOptions = {
  ...baseOptions,
  ciphers: 'TLS_AES_128_GCM_SHA256:TLS_CHACHA20_POLY1305_SHA256',
  ca: [],
}

const variantCache = new WeakMap<PreSharedKeys, ReturnType<typeof deriveKeys>>()

/** The same secrets, as another machine may have read them from a file: with a line end or a byte order mark, or without. */
function deriveKeyVariants(tls: PreSharedKeys): ReturnType<typeof deriveKeys> {
  const cached = variantCache.get(tls)
  if (cached !== undefined) return cached
  const endings = ['', '\n', '\r', '\r\n', ' ', ' \r', ' \r\n']
  const variants = tls.keys.flatMap((key) => {
    const bare = Buffer.from(key.secret)
      .toString('latin1')
      .replace(/^\xef\xbb\xbf|[ \r\n]+$/g, '')
    if (bare.length < 16) return []
    return ['', '\xef\xbb\xbf'].flatMap((mark) =>
      endings.map((ending) => ({ ...key, secret: Buffer.from(mark + bare + ending, 'latin1') })),
    )
  })
  const derived = deriveKeys({ scope: tls.scope, keys: variants })
  variantCache.set(tls, derived)
  return derived
}

/** An identity travels in the clear and tells the server which of its keys is meant. */
function deriveKeys({ scope, keys }: PreSharedKeys) {
  return keys.map(({ name, secret }) => {
    const derived = (label: string, sizeBytes: number): Buffer =>
      Buffer.from(hkdfSync('sha256', secret, scope, `holdfast tls 1 ${label}`, sizeBytes))
    return { name, identity: derived('identity', 16).toString('hex'), psk: derived('key', 32) }
  })
}

/**
 * Loads the local certificates and passes them to OpenSSL.
 * @throws {ConfigurationError}
 */
async function withCertificates<Result>(
  tls: MutualTls,
  make: (pems: Tls) => Result,
): Promise<Result> {
  const local = await loadTls(tls, 'mutual')
  requireValid(local)
  const problem = nameProblem(parseCertificate(local.cert ?? ''))
  if (problem !== undefined) throw new ConfigurationError(`tls.cert: ${problem}`)
  try {
    return make({ ...local, ...baseOptions })
  } catch (cause) {
    const expected = 'expected the key of tls.cert, in PEM'
    throw new ConfigurationError(`tls.key: ${reasonOf(cause as Error)}; ${expected}`, { cause })
  }
}

/** @throws {ConfigurationError} no handshake could succeed with these. */
export async function requireUsable(tls: NetworkTls): Promise<void> {
  if (!isPreShared(tls)) await withCertificates(tls, createSecureContext)
}

async function clientOptions(tls: NetworkTls, serverName: string): Promise<ConnectionOptions> {
  if (isPreShared(tls)) {
    // Node asks this only if the server ignored the key and showed a certificate instead.
    const checkServerIdentity = (): Error => new Error('it does not have the pre-shared key')
    return { ...pskOptions, checkServerIdentity, pskCallback: () => deriveKeys(tls)[0] ?? null }
  }
  return {
    ...baseOptions,
    secureContext: await withCertificates(tls, createSecureContext),
    checkServerIdentity(_host, { raw }) {
      const problem = nameProblem(parseCertificate(raw), serverName)
      if (problem === undefined) return undefined
      return Object.assign(new Error(problem), { code: 'ERR_TLS_CERT_ALTNAME_INVALID' })
    },
  }
}

/** The caller limits the time, and destroys `raw` after a failure. */
export async function clientHandshake(
  raw: Socket,
  address: string,
  tls: NetworkTls,
  serverName: string,
): Promise<SecureConnection> {
  const options = await clientOptions(tls, serverName)
  if (raw.destroyed || raw.readableEnded) throw handshakeError(address, notAccepted)
  const socket = connect({ ...options, socket: raw.setNoDelay(true) })
  const problem = watchServerCertificate(socket)
  return new Promise((resolve, reject) => {
    const onClosed = (): void => reject(handshakeError(address, notAccepted))
    socket.once('end', onClosed).once('close', onClosed)
    socket.on('error', (cause: NodeJS.ErrnoException) => {
      if (isPreShared(tls) && cause.code?.includes('_ALERT_'))
        reject(keyRefusedError(address, cause))
      else if (cause.code === 'ECONNRESET') onClosed()
      else reject(handshakeError(address, problem() ?? reasonOf(cause), cause))
    })
    socket.once('data', (bytes: Buffer) => {
      if (!socket.authorized || bytes[0] !== acceptedByte) {
        return reject(handshakeError(address, 'it is not a Holdfast process of this version'))
      }
      socket.pause()
      if (bytes.length > 1) socket.unshift(bytes.subarray(1))
      const offered = isPreShared(tls) ? tls.keys.slice(0, 1).map(({ name }) => name) : []
      resolve({ socket, peerNames: readPeerCertificate(socket)?.names ?? offered })
    })
  })
}

/**
 * Each connection gets its own TLS server, so it uses the current certificates and cannot resume a session from older ones.
 * The caller applies the timeout, and destroys `raw` after a failure.
 */
export async function serverHandshake(
  raw: Socket,
  remote: string,
  tls: NetworkTls,
): Promise<SecureConnection> {
  let keyName: string | undefined
  // Derived once, because an attacker can offer thousands of identities in one message.
  let keys: ReturnType<typeof deriveKeys> | undefined
  const server = isPreShared(tls)
    ? createServer({
        ...pskOptions,
        pskCallback(_socket, offered) {
          const isOffered = ({ identity }: { identity: string }): boolean => identity === offered
          keys ??= deriveKeys(tls)
          const key = keys.find(isOffered) ?? deriveKeyVariants(tls).find(isOffered)
          keyName = key?.name
          return key?.psk ?? null
        },
      })
    : await withCertificates(tls, (pems) => createServer({ ...pems, requestCert: true }))
  if (raw.destroyed) throw unfinishedHandshakeError(remote, hungUp)
  return new Promise((resolve, reject) => {
    server.on('tlsClientError', (cause, { authorizationError }) => {
      const { code } = cause as NodeJS.ErrnoException
      if (!authorizationError && (code === 'ECONNRESET' || code === 'EPIPE')) {
        return reject(unfinishedHandshakeError(remote, hungUp, cause))
      }
      const expected = isPreShared(tls)
        ? 'one of our pre-shared keys'
        : 'a valid certificate signed by tls.ca'
      const reason = authorizationError ?? reasonOf(cause)
      reject(handshakeError(remote, `${reason}; expected ${expected}`, cause))
    })
    server.on('secureConnection', (socket) => {
      socket.on('error', () => {}) // its stream reports them
      const info = readPeerCertificate(socket)
      const peerNames = keyName === undefined ? (info?.names ?? []) : [keyName]
      if (peerNames.length === 0) {
        return reject(
          handshakeError(remote, 'its certificate has no name; expected a subjectAltName'),
        )
      }
      socket.write(Uint8Array.of(acceptedByte))
      resolve({ socket, peerNames, peerValidUntilMs: info?.validUntilMs })
    })
    server.emit('connection', raw)
  })
}

/** The message of an error of OpenSSL is a line of codes and source files. */
function reasonOf(error: Error & { readonly reason?: string }): string {
  return error.reason ?? errorMessage(error)
}
