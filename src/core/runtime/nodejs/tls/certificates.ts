/**
 * Reads X.509 certificates for their names and for errors that say what is wrong. OpenSSL alone verifies them.
 */
import { X509Certificate } from 'node:crypto'
import type { TLSSocket } from 'node:tls'
import { ConfigurationError } from '../../../errors/errors.ts'
import type { Tls } from '../../tls/credentials.ts'
import { authorityProblem, type CertificateInfo, validityProblem } from '../../tls/refusals.ts'

export function parseCertificate(encoded: string | Uint8Array): CertificateInfo {
  const { subjectAltName, validFrom, validTo } = new X509Certificate(encoded)
  // Node quotes a name that holds a comma, and escapes the comma. Such a name does not count.
  // It gives `null` for a damaged list.
  const names = (subjectAltName ?? '')
    .split(', ')
    .flatMap((entry) => /^(?:DNS|URI):([^"]+)$/.exec(entry)?.[1] ?? [])
  return { names, validFromMs: Date.parse(validFrom), validUntilMs: Date.parse(validTo) }
}

/**
 * Never throws, because it runs in event handlers on untrusted bytes.
 * @returns `undefined` if the peer sent no readable certificate.
 */
export function readPeerCertificate(socket: TLSSocket): CertificateInfo | undefined {
  try {
    const raw: Uint8Array | undefined = socket.getPeerCertificate()?.raw
    return raw && parseCertificate(raw)
  } catch {
    return undefined
  }
}

/**
 * Checks the local certificates before connecting, because the peer would only close the connection.
 * @returns the wall time until which they are valid.
 * @throws {ConfigurationError}
 */
export function requireValid({ ca, cert }: Partial<Tls>): number {
  if (ca !== undefined) parsePem('ca', ca)
  if (cert === undefined) return Number.POSITIVE_INFINITY
  const info = parsePem('cert', cert)
  const problem = validityProblem(info, Date.now())
  if (problem !== undefined) throw new ConfigurationError(`tls.cert: ${problem}`)
  return info.validUntilMs
}

/** `requireValid` for each request: it reads certificates again only when they have changed or expired. */
export function validityCheck(): (tls: Partial<Tls>) => void {
  let last: Partial<Tls> | undefined
  let untilMs = 0
  return (tls) => {
    if (last && tls.ca === last.ca && tls.cert === last.cert && Date.now() < untilMs) return
    untilMs = requireValid(tls)
    last = tls
  }
}

function parsePem(field: string, pem: string): CertificateInfo {
  try {
    return parseCertificate(pem)
  } catch (cause) {
    const expected = 'expected a certificate in PEM, not the name of its file'
    throw new ConfigurationError(`tls.${field} cannot be read; ${expected}`, { cause })
  }
}

/**
 * Saves the server's certificate, which is gone by the time the socket reports an error.
 * @returns a function that gives the reason if the certificate was rejected.
 */
export function watchServerCertificate(socket: TLSSocket): () => string | undefined {
  let info: CertificateInfo | undefined
  socket.prependOnceListener('secure', () => {
    info = readPeerCertificate(socket)
  })
  return () => {
    if (info === undefined || !socket.authorizationError) return undefined
    const reason = String(socket.authorizationError)
    if (reason === 'ERR_TLS_CERT_ALTNAME_INVALID') return undefined // the error itself says more
    const defaults =
      ', or without tls.ca by an authority that Node trusts (NODE_EXTRA_CA_CERTS adds one)'
    return validityProblem(info, Date.now()) ?? authorityProblem(info, reason) + defaults
  }
}
