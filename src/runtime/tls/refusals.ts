/**
 * Reasons to refuse a TLS handshake, in the same words on a real network and on a simulated one.
 */
import { ConfigurationError, UnavailableError } from '../../errors.ts'

export interface CertificateFacts {
  /** Its subject alternative names of the kinds DNS and URI, in their order. */
  readonly names: readonly string[]
  /** By the wall clock. */
  readonly validFromMs: number
  readonly validUntilMs: number
}

function shown({ names: [name] }: CertificateFacts): string {
  return name === undefined ? 'a certificate' : `the certificate of "${name.slice(0, 200)}"`
}

/** @returns why the certificate is not valid now, or `undefined`. */
export function validityProblem(facts: CertificateFacts, nowMs: number): string | undefined {
  const { validFromMs, validUntilMs } = facts
  if (!(nowMs < validFromMs || nowMs >= validUntilMs)) return undefined
  const date = (ms: number): string => new Date(ms).toISOString()
  const found =
    nowMs < validFromMs ? `is valid from ${date(validFromMs)}` : `expired at ${date(validUntilMs)}`
  return `${shown(facts)} ${found}; expected one that is valid now, at ${date(nowMs)}`
}

/**
 * Names are compared exactly, so wildcards do not match.
 * @param wanted if `undefined`, any name is accepted.
 */
export function nameProblem(facts: CertificateFacts, wanted?: string): string | undefined {
  if (wanted === undefined ? facts.names.length > 0 : facts.names.includes(wanted)) return undefined
  const names = JSON.stringify(facts.names).slice(0, 300)
  return `the certificate has the names ${names}; expected the subjectAltName DNS:${wanted ?? '<name>'}`
}

export function authorityProblem(facts: CertificateFacts, reason: string): string {
  return `${shown(facts)} is not trusted (${reason}); expected one signed by tls.ca`
}

export function keyRefused(address: string, cause?: unknown): ConfigurationError {
  const expected = 'expected a pre-shared key that both sides have'
  return new ConfigurationError(`"${address}" rejected our credentials; ${expected}`, { cause })
}

export function handshakeFailed(
  remote: string,
  problem: string,
  cause?: unknown,
): UnavailableError {
  return new UnavailableError(`no TLS connection with ${remote}: ${problem}`, { cause })
}

export const notAccepted: string =
  'it closed the connection; expected a peer that uses TLS and trusts our credentials'
