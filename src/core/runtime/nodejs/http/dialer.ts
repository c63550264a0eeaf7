/**
 * Opens connections to endpoints, plain or with TLS. A certificate is always verified.
 */

import { X509Certificate } from 'node:crypto'
import { connect, isIP, type Socket } from 'node:net'
import { checkServerIdentity, connect as connectTls, createSecureContext } from 'node:tls'
import { errorMessage } from '../../../errors/describe-error.ts'
import { ConfigurationError } from '../../../errors/errors.ts'
import type { UpstreamTls } from '../../http/exchange.ts'
import { parseAddress } from '../network-address.ts'

export interface Dialer {
  readonly isSecure: boolean
  /** @throws {InvalidArgumentError} the address is not `host:port`. */
  dial(address: string, protocol: 'h2' | 'http/1.1'): Socket
}

export const plainDialer: Dialer = {
  isSecure: false,
  dial: (address) => connect({ ...parseAddress(address), noDelay: true }),
}

/** @throws {ConfigurationError} the certificate or the key cannot be used. */
export function tlsDialer({ ca, cert, key, servername }: UpstreamTls): Dialer {
  try {
    // OpenSSL skips what it cannot read, and would then trust no endpoint.
    if (ca !== undefined) new X509Certificate(ca)
    const secureContext = createSecureContext({ ca, cert, key })
    return {
      isSecure: true,
      dial(address, protocol) {
        const { host, port } = parseAddress(address)
        const name = servername ?? host
        return connectTls({
          host,
          port,
          secureContext,
          ALPNProtocols: [protocol],
          rejectUnauthorized: true,
          // RFC 6066 allows no address as a server name.
          ...(isIP(name) === 0 && { servername: name }),
          checkServerIdentity: (_, certificate) => checkServerIdentity(name, certificate),
        }).setNoDelay()
      },
    }
  } catch (cause) {
    throw new ConfigurationError(
      `tls of a route or upstream cannot be used: ${errorMessage(cause)}`,
      { cause },
    )
  }
}
