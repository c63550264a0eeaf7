/**
 * Reasons to refuse a TLS handshake, in the same words on a real network and on a simulated one.
 */
import { ConfigurationError, isHoldfastError, UnavailableError } from '../../errors/errors.ts'

export interface CertificateInfo {
  /** Its subject alternative names of the kinds DNS and URI, in their order. */
  readonly names: readonly string[]
  /** By the wall clock. */
  readonly validFromMs: number
  readonly validUntilMs: number
}

function describeCertificate({ names: [name] }: CertificateInfo): string {
  return name === undefined ? 'a certificate' : `the certificate of "${name.slice(0, 200)}"`
}

/** @returns why the certificate is not valid now, or `undefined`. */
export function validityProblem(info: CertificateInfo, nowMs: number): string | undefined {
  const { validFromMs, validUntilMs } = info
  if (!(nowMs < validFromMs || nowMs >= validUntilMs)) return undefined
  const date = (ms: number): string => new Date(ms).toISOString()
  const problem =
    nowMs < validFromMs ? `is valid from ${date(validFromMs)}` : `expired at ${date(validUntilMs)}`
  return `${describeCertificate(info)} ${problem}; expected one that is valid now, at ${date(nowMs)}`
}

/**
 * Names are compared exactly, so wildcards do not match.
 * @param wanted if `undefined`, any name is accepted.
 */
export function nameProblem(info: CertificateInfo, wanted?: string): string | undefined {
  if (wanted === undefined ? info.names.length > 0 : info.names.includes(wanted)) return undefined
  const names = JSON.stringify(info.names).slice(0, 300)
  return `the certificate has the names ${names}; expected the subjectAltName DNS:${wanted ?? '<name>'}`
}

export function authorityProblem(info: CertificateInfo, reason: string): string {
  return `${describeCertificate(info)} is not trusted (${reason}); expected one signed by tls.ca`
}

export function keyRefusedError(address: string, cause?: unknown): ConfigurationError {
  const expected = 'expected a pre-shared key that both sides have'
  return new ConfigurationError(`"${address}" rejected our credentials; ${expected}`, { cause })
}

export function handshakeError(remote: string, problem: string, cause?: unknown): UnavailableError {
  return new UnavailableError(`no TLS connection with ${remote}: ${problem}`, { cause })
}

/** A handshake that ran out of time, or that the peer gave up on. It says nothing about credentials. */
export function unfinishedHandshakeError(
  remote: string,
  problem: string,
  cause?: unknown,
): UnavailableError {
  return new UnavailableError(`no TLS connection with ${remote}: ${problem}`, {
    cause,
    details: { reason: 'handshake-unfinished' },
  })
}

export function isUnfinishedHandshake(error: unknown): boolean {
  return isHoldfastError(error) && error.details.reason === 'handshake-unfinished'
}

export const notAccepted: string =
  'it closed the connection; expected a peer that uses TLS and trusts our credentials'
