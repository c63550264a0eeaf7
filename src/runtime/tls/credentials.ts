/**
 * TLS credentials: certificates or pre-shared keys, and their checks. No message here shows a value, because it may be a key.
 */
import { errorMessage } from '../../errors/describe-error.ts'
import { ConfigurationError, InvalidArgumentError } from '../../errors.ts'

/** Certificates, in PEM. */
export interface Tls {
  /** The authorities that may have signed the other side's certificate. No others are trusted. */
  readonly ca: string
  /** The own certificate, followed by any intermediate ones, and its key. */
  readonly cert?: string
  readonly key?: string
}

/** A function is called for each new connection, so that certificates can change. */
export type Reloadable<Value> = Value | (() => Value | Promise<Value>)

/** Both sides show a certificate. */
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
  /** At least 16 random bytes. An eavesdropper can try guesses at leisure, so never a password. */
  readonly secret: Uint8Array
}

export type NetworkTls = MutualTls | PreSharedKeys

export function isPreShared(tls: NetworkTls): tls is PreSharedKeys {
  return typeof tls === 'object' && tls !== null && 'keys' in tls && Array.isArray(tls.keys)
}

/** `server`: the own certificate may be absent. */
type Authentication = 'mutual' | 'server'

const pemLengthMax = 1_000_000

/** @param subject `tls of etcd()`. @throws {InvalidArgumentError} */
export function requireTls(subject: string, tls: Reloadable<Tls>, kind: Authentication): void {
  if (typeof tls !== 'function') requirePems(subject, tls, kind)
}

function requirePems(subject: string, tls: Tls, kind: Authentication): void {
  if (typeof tls !== 'object' || tls === null || Array.isArray(tls)) {
    throw new InvalidArgumentError(`${subject} is not an object; expected { ca, cert, key }`)
  }
  const hasOwn = kind === 'mutual' || tls.cert !== undefined || tls.key !== undefined
  for (const field of hasOwn ? (['ca', 'cert', 'key'] as const) : (['ca'] as const)) {
    const pem = tls[field]
    if (typeof pem === 'string' && pem.length > 0 && pem.length <= pemLengthMax) continue
    const found = typeof pem === 'string' ? `has ${pem.length} characters` : 'is not a string'
    throw new InvalidArgumentError(
      `${field} in ${subject} ${found}; expected PEM of 1 to ${pemLengthMax} characters`,
    )
  }
}

/**
 * The certificates for one connection. Other fields are dropped, so that none can turn verification off.
 * @throws {ConfigurationError} the function gave none.
 */
export async function loadTls(tls: Reloadable<Tls>, kind: Authentication): Promise<Tls> {
  try {
    const given = typeof tls === 'function' ? await tls() : tls
    requirePems('tls', given, kind)
    const { ca, cert, key } = given
    return cert === undefined || key === undefined ? { ca } : { ca, cert, key }
  } catch (cause) {
    throw new ConfigurationError(`tls gave no certificates: ${errorMessage(cause)}`, { cause })
  }
}

/** Is `host:port` on the loopback interface? */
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
