/**
 * TLS credentials: certificates or pre-shared keys, and their checks. No message here shows a value, because it may be a key.
 */
import { errorMessage } from '../../errors/describe-error.ts'
import { ConfigurationError, InvalidArgumentError } from '../../errors/errors.ts'

/** Certificates, in PEM. */
export interface Tls {
  /** The authorities that may have signed the other side's certificate. No others are trusted. */
  readonly ca: string
  /** This side's certificate, followed by any intermediate ones, and its key. */
  readonly cert?: string
  readonly key?: string
}

/** A function is called for each new connection, so that certificates can change. */
export type Reloadable<Value> = Value | (() => Value | Promise<Value>)

/**
 * TLS to a server. `true`, or certificates without `ca`, trust Node's default authorities, which include those of
 * `NODE_EXTRA_CA_CERTS` and `--use-openssl-ca`. With `ca`, no others are trusted.
 */
export type ClientTls = true | Reloadable<Partial<Tls>>

/** Both sides show a certificate. `ca` is required: a public authority would admit any of its customers as a peer. */
export type MutualTls = Reloadable<Required<Tls>>

export interface PreSharedKeys {
  /** Equal secrets of different scopes are different keys. */
  readonly scope: string
  /** A connection offers the first; a listener accepts all. */
  readonly keys: readonly PreSharedKey[]
}

export interface PreSharedKey {
  /** What this side calls a peer that has the key. It is not sent. */
  readonly name: string
  /** At least 16 random bytes. Never use a password, because an eavesdropper can guess it offline. */
  readonly secret: Uint8Array
}

export type NetworkTls = MutualTls | PreSharedKeys

export function isPreShared(tls: NetworkTls): tls is PreSharedKeys {
  return typeof tls === 'object' && tls !== null && 'keys' in tls && Array.isArray(tls.keys)
}

/** `server`: a client verifies a server, and every field may be absent. `mutual`: peers, which need all three. */
type Authentication = 'mutual' | 'server'

const pemLengthMax = 1_000_000

/** @param subject `tls of etcd()`. @throws {InvalidArgumentError} */
export function requireTls(subject: string, tls: ClientTls, kind: Authentication): void {
  if (typeof tls !== 'function') validatePems(subject, tls, kind)
}

/** A promise or the bytes of a file have no `ca` either, and must not pass for "the system's authorities". */
const hasFields = (value: unknown): value is object =>
  typeof value === 'object' && value !== null && !(Symbol.iterator in value || 'then' in value)

/** Other fields are dropped, so that none can turn verification off. */
function validatePems(
  subject: string,
  tls: true | Partial<Tls>,
  kind: Authentication,
): Partial<Tls> {
  const isMutual = kind === 'mutual'
  if (tls === true && !isMutual) return {}
  if (!hasFields(tls)) {
    const expected = isMutual ? '{ ca, cert, key }' : 'true, or { ca, cert, key }'
    throw new InvalidArgumentError(`${subject} is not an object; expected ${expected}`)
  }
  const pem = (field: keyof Tls): string => {
    const text = tls[field]
    if (typeof text === 'string' && text.length > 0 && text.length <= pemLengthMax) return text
    const problem = typeof text === 'string' ? `has ${text.length} characters` : 'is not a string'
    throw new InvalidArgumentError(
      `${field} in ${subject} ${problem}; expected PEM of 1 to ${pemLengthMax} characters`,
    )
  }
  const hasCertificate = isMutual || tls.cert !== undefined || tls.key !== undefined
  return {
    ...((isMutual || tls.ca !== undefined) && { ca: pem('ca') }),
    ...(hasCertificate && { cert: pem('cert'), key: pem('key') }),
  }
}

/**
 * The certificates for one connection, as options for `node:tls`. Only a client's may lack `ca`.
 * @throws {ConfigurationError} the function gave none.
 */
export function loadTls(tls: Reloadable<Tls>, kind: 'mutual'): Promise<Tls>
export function loadTls(tls: ClientTls, kind: 'server'): Promise<Partial<Tls>>
export async function loadTls(tls: ClientTls, kind: Authentication): Promise<Partial<Tls>> {
  try {
    return validatePems('tls', typeof tls === 'function' ? await tls() : tls, kind)
  } catch (cause) {
    throw new ConfigurationError(`tls gave no certificates: ${errorMessage(cause)}`, { cause })
  }
}

/** Whether `host:port` is on the loopback interface. */
export function isLoopback(address: string): boolean {
  const host = address.slice(0, Math.max(0, address.lastIndexOf(':'))).replace(/^\[|\]$/g, '')
  return host === 'localhost' || host === '::1' || /^127(\.\d{1,3}){3}$/.test(host)
}

/** @throws {ConfigurationError} `host:port` is not on the loopback interface. */
export function requireLoopback(subject: string, address: string, missing: string): void {
  if (isLoopback(address)) return
  throw new ConfigurationError(
    `${subject} is "${address}": without ${missing} only loopback addresses are allowed`,
  )
}
