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
import { ConfigurationError } from '../../../errors.ts'
import {
  isPreShared,
  loadTls,
  type MutualTls,
  type NetworkTls,
  type PreSharedKeys,
  type Tls,
} from '../../tls/credentials.ts'
import { handshakeFailed, keyRefused, nameProblem, notAccepted } from '../../tls/refusals.ts'
import { factsOf, peerFacts, requireValid, serverProblem } from './certificates.ts'

export interface Secured {
  readonly socket: TLSSocket
  readonly peerNames: readonly string[]
  readonly peerValidUntilMs?: number | undefined
}

/** Also the version of this convention. */
const acceptedByte = 1
const always = { minVersion: 'TLSv1.3', rejectUnauthorized: true } as const
/** OpenSSL ties a pre-shared key to SHA-256. No authority is trusted. */
const preShared = {
  ...always,
  ciphers: 'TLS_AES_128_GCM_SHA256:TLS_CHACHA20_POLY1305_SHA256',
  ca: [],
}

const edited = new WeakMap<PreSharedKeys, ReturnType<typeof derivedKeys>>()

/** The same secrets, as another machine may have read them from a file: with a line end or a byte order mark, or without. */
function editedKeys(tls: PreSharedKeys): ReturnType<typeof derivedKeys> {
  const known = edited.get(tls)
  if (known !== undefined) return known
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
  const derived = derivedKeys({ scope: tls.scope, keys: variants })
  edited.set(tls, derived)
  return derived
}

/** An identity travels in the clear and tells the server which of its keys is meant. */
function derivedKeys({ scope, keys }: PreSharedKeys) {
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
async function withCertificates<Made>(tls: MutualTls, make: (own: Tls) => Made): Promise<Made> {
  const own = await loadTls(tls, 'mutual')
  requireValid(own)
  const problem = nameProblem(factsOf(own.cert ?? ''))
  if (problem !== undefined) throw new ConfigurationError(`tls.cert: ${problem}`)
  try {
    return make({ ...own, ...always })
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
    return { ...preShared, checkServerIdentity, pskCallback: () => derivedKeys(tls)[0] ?? null }
  }
  return {
    ...always,
    secureContext: await withCertificates(tls, createSecureContext),
    checkServerIdentity(_host, { raw }) {
      const problem = nameProblem(factsOf(raw), serverName)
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
): Promise<Secured> {
  const options = await clientOptions(tls, serverName)
  if (raw.destroyed || raw.readableEnded) throw handshakeFailed(address, notAccepted)
  const socket = connect({ ...options, socket: raw.setNoDelay(true) })
  const problem = serverProblem(socket)
  return new Promise((resolve, reject) => {
    const hungUp = (): void => reject(handshakeFailed(address, notAccepted))
    socket.once('end', hungUp).once('close', hungUp)
    socket.on('error', (cause: NodeJS.ErrnoException) => {
      if (isPreShared(tls) && cause.code?.includes('_ALERT_')) reject(keyRefused(address, cause))
      else if (cause.code === 'ECONNRESET') hungUp()
      else reject(handshakeFailed(address, problem() ?? reasonOf(cause), cause))
    })
    socket.once('data', (bytes: Buffer) => {
      if (!socket.authorized || bytes[0] !== acceptedByte) {
        return reject(handshakeFailed(address, 'it is not a Holdfast process of this version'))
      }
      socket.pause()
      if (bytes.length > 1) socket.unshift(bytes.subarray(1))
      const offered = isPreShared(tls) ? tls.keys.slice(0, 1).map(({ name }) => name) : []
      resolve({ socket, peerNames: peerFacts(socket)?.names ?? offered })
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
): Promise<Secured> {
  let keyName: string | undefined
  // Derived once, because an attacker can offer thousands of identities in one message.
  let keys: ReturnType<typeof derivedKeys> | undefined
  const server = isPreShared(tls)
    ? createServer({
        ...preShared,
        pskCallback(_socket, offered) {
          const isOffered = ({ identity }: { identity: string }): boolean => identity === offered
          keys ??= derivedKeys(tls)
          const key = keys.find(isOffered) ?? editedKeys(tls).find(isOffered)
          keyName = key?.name
          return key?.psk ?? null
        },
      })
    : await withCertificates(tls, (own) => createServer({ ...own, requestCert: true }))
  if (raw.destroyed) throw handshakeFailed(remote, notAccepted)
  return new Promise((resolve, reject) => {
    server.on('tlsClientError', (cause, { authorizationError }) => {
      const expected = isPreShared(tls)
        ? 'one of our pre-shared keys'
        : 'a valid certificate signed by tls.ca'
      const reason = authorizationError ?? reasonOf(cause)
      reject(handshakeFailed(remote, `${reason}; expected ${expected}`, cause))
    })
    server.on('secureConnection', (socket) => {
      socket.on('error', () => {}) // its stream reports them
      const facts = peerFacts(socket)
      const peerNames = keyName === undefined ? (facts?.names ?? []) : [keyName]
      if (peerNames.length === 0) {
        return reject(
          handshakeFailed(remote, 'its certificate has no name; expected a subjectAltName'),
        )
      }
      socket.write(Uint8Array.of(acceptedByte))
      resolve({ socket, peerNames, peerValidUntilMs: facts?.validUntilMs })
    })
    server.emit('connection', raw)
  })
}

/** The message of an error of OpenSSL is a line of codes and source files. */
function reasonOf(error: Error & { readonly reason?: string }): string {
  return error.reason ?? errorMessage(error)
}
