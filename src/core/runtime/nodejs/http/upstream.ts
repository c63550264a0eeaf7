/**
 * The connections to endpoints that share a protocol and TLS settings.
 */
import { once } from 'node:events'
import { request as httpRequest } from 'node:http'
import { constants } from 'node:http2'
import type {
  Forwarded,
  ForwardRequest,
  HttpUpstream,
  ResponseHeaders,
  UpstreamOptions,
} from '../../http/exchange.ts'
import { untilAborted } from '../../lifecycle/until-aborted.ts'
import { ConnectionPool } from './connection-pool.ts'
import { plainDialer, tlsDialer } from './dialer.ts'
import type { Downstream } from './forwarded-request.ts'
import { Http1Request } from './http1-request.ts'
import { Http2Request } from './http2-request.ts'
import { SessionPool } from './session-pool.ts'

export class NodeUpstream implements HttpUpstream {
  readonly #connections: ConnectionPool
  readonly #sessions: SessionPool | undefined
  readonly #servername: string | undefined

  /** @throws {ConfigurationError} the certificate or the key cannot be used. */
  constructor({ tls, isHttp2 }: UpstreamOptions) {
    const dialer = tls === undefined ? plainDialer : tlsDialer(tls)
    this.#connections = new ConnectionPool(dialer)
    this.#sessions = isHttp2 ? new SessionPool(dialer) : undefined
    this.#servername = tls?.servername
  }

  forward(downstream: Downstream, attempt: ForwardRequest): Forwarded {
    return this.#sessions === undefined || downstream.isWebSocket
      ? new Http1Request(downstream, attempt, this.#connections)
      : new Http2Request(downstream, attempt, this.#sessions)
  }

  async probe(
    address: string,
    path: string,
    signal: AbortSignal,
    host: string = this.#servername ?? address,
  ): Promise<number> {
    if (this.#sessions === undefined) {
      const options = { agent: this.#connections, host: address, path, headers: { host }, signal }
      // `once` reports an error before the response. A later one is of no interest.
      const request = httpRequest(options).on('error', () => {})
      const [response] = await once(request.end(), 'response')
      request.destroy()
      return response.statusCode
    }
    const lease = this.#sessions.lease(address)
    try {
      const session = await untilAborted(lease.session, signal)
      const stream = session.request({ ':authority': host, ':path': path }, { signal })
      const status = await new Promise<number>((resolve, reject) => {
        stream.on('response', (headers) => resolve(Number(headers[':status']))).on('error', reject)
        stream.on('close', () => reject(new Error('the stream ended without a response')))
      })
      lease.onResponse()
      stream.close(constants.NGHTTP2_CANCEL)
      stream.resume()
      return status
    } finally {
      lease.release()
    }
  }

  async probeGrpc(
    address: string,
    path: string,
    message: Uint8Array,
    signal: AbortSignal,
    host: string = this.#servername ?? address,
  ): Promise<{ headers: ResponseHeaders; body: Uint8Array }> {
    if (this.#sessions === undefined) throw new Error('gRPC needs HTTP/2')
    const lease = this.#sessions.lease(address)
    try {
      const session = await untilAborted(lease.session, signal)
      const request = {
        ':method': 'POST',
        ':authority': host,
        ':path': path,
        'content-type': 'application/grpc',
        te: 'trailers',
      }
      const stream = session.request(request, { signal })
      const headers: ResponseHeaders = {}
      const add = (more: object): void => void Object.assign(headers, more)
      stream.on('response', lease.onResponse).on('response', add).on('trailers', add).end(message)
      let body = Buffer.alloc(0)
      for await (const chunk of stream) if (body.length < 1_024) body = Buffer.concat([body, chunk])
      return { headers, body }
    } finally {
      lease.release()
    }
  }

  close(): void {
    this.#connections.close()
    this.#sessions?.close()
  }

  /** Also breaks the connections that are in use. */
  destroy(): void {
    this.close()
    this.#connections.destroy()
  }
}
