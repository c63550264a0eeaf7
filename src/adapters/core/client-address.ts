/**
 * The client address of a request in any framework.
 */
import { ConfigurationError } from '../../core/errors/errors.ts'
import { requireInteger, requireObject, requireOptions } from '../../core/options/arguments.ts'
import { optionNames } from '../../core/options/option-names.ts'
import { forwardedAddress, requireNoProxy } from '../../features/services/http/client-address.ts'
import { checkMiddlewareOptions } from './middleware-options.ts'

export interface ClientAddressOptions {
  /**
   * The number of trusted proxies in front of the server, for reading `X-Forwarded-For`. 0 to 10.
   * @defaultValue the framework's own setting (`trust proxy`, `trustProxy`). Without one, a request that an internal address has forwarded fails.
   */
  readonly proxyHops?: number
}

/** What a framework knows of the other side. */
export interface Peer {
  /** The remote address of the connection. Absent on a Unix socket, and once the client has disconnected. */
  readonly address: string | undefined
  /** What the framework has derived from its own proxy setting. It may include a port. */
  readonly trusted?: string | undefined
  readonly forwardedFor: string | undefined
}

/** The part of a request of Express, Fastify or `node:http` that tells who sent it. */
export interface AddressedRequest {
  readonly ip?: string | undefined
  readonly socket?: { readonly remoteAddress?: string | undefined }
  readonly headers: Readonly<Record<string, string | string[] | undefined>>
}

const names = optionNames<ClientAddressOptions>({ proxyHops: true }, { trustProxy: 'proxyHops' })

const proxyRemedy =
  'set `proxyHops` to the number of proxies, or to 0 to ignore the header, or use the setting of your framework'

/** @throws {InvalidArgumentError} */
export function requireAddressOptions(subject: string, options?: ClientAddressOptions): void {
  requireOptions(`options of ${subject}`, options)
  checkMiddlewareOptions(subject, options, names)
  const { proxyHops = 0 } = options ?? {}
  requireInteger(`proxyHops of ${subject}`, proxyHops, 0, 10)
}

/** @throws {ConfigurationError} neither the connection nor a trusted header has an address, or a proxy is not trusted. */
export function resolveAddress(peer: Peer, options?: ClientAddressOptions): string {
  const proxyHops = options?.proxyHops
  const direct = (proxyHops === undefined ? peer.trusted : undefined) ?? peer.address
  if (proxyHops === undefined && direct !== undefined && direct === peer.address)
    requireNoProxy(direct, peer.forwardedFor, proxyRemedy)
  const address = forwardedAddress(direct ?? '', peer.forwardedFor, proxyHops ?? 0)
  if (address !== '') return address
  throw new ConfigurationError(
    'the request has no client address; behind a proxy or on a Unix socket, set `proxyHops` and have the proxy send X-Forwarded-For',
  )
}

export function nodePeer({ ip, socket, headers }: AddressedRequest): Peer {
  const forwardedFor = headers['x-forwarded-for']?.toString()
  return { address: socket?.remoteAddress, trusted: ip, forwardedFor }
}

/**
 * Returns the IP address of the client, without a port and in one spelling.
 *
 * @example
 * import { clientAddress } from 'holdfast/express'
 * import express from 'express'
 *
 * express().get('/ip', (request, response) => {
 *   response.send(clientAddress(request, { proxyHops: 1 }))
 * })
 */
export function clientAddress(request: AddressedRequest, options?: ClientAddressOptions): string {
  requireObject('headers of the request', request?.headers)
  requireAddressOptions('clientAddress', options)
  return resolveAddress(nodePeer(request), options)
}
