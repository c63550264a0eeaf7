/**
 * A request that is forwarded over HTTP/1.1, which includes the handshake of every WebSocket.
 */
import { type ClientRequest, request as httpRequest, type IncomingMessage } from 'node:http'
import type { Socket } from 'node:net'
import type { ForwardRequest } from '../../http/exchange.ts'
import type { ConnectionPool } from './connection-pool.ts'
import { type Downstream, ForwardedRequest } from './forwarded-request.ts'
import { tunnel } from './websocket-tunnel.ts'

export class Http1Request extends ForwardedRequest {
  #upstream: ClientRequest | undefined
  #response: IncomingMessage | undefined

  constructor(downstream: Downstream, attempt: ForwardRequest, agent: ConnectionPool) {
    super(downstream, attempt)
    try {
      this.#begin(agent)
    } catch (cause) {
      // The address from the registry is malformed.
      process.nextTick(() => this.end('failed', cause))
    }
  }

  protected release(): void {
    const upstream = this.#upstream
    if (upstream === undefined) return
    this.downstream.content?.detach(upstream)
    // A connection can be reused only if both the request and the response have ended.
    if (!upstream.writableEnded || !this.#response?.readableEnded) upstream.destroy()
  }

  #begin(agent: ConnectionPool): void {
    const { request, target, content, isWebSocket } = this.downstream
    const headers = withFraming(this.requestHeaders(), this.downstream)
    const { 'content-length': length, 'transfer-encoding': coding } = request.headers
    const mayBeEmpty = content !== undefined && length === undefined && coding === undefined
    const upstream = httpRequest({
      agent,
      host: this.attempt.address,
      method: request.method,
      path: target,
      // Node commits an array of headers at once, but an object only with the first byte of the body.
      headers: mayBeEmpty ? toHeaderObject(headers) : headers,
      insecureHTTPParser: false,
    })
    this.#upstream = upstream
    if (mayBeEmpty) skipChunkingIfEmpty(upstream)
    const send = (): void => {
      if (this.isOver) return
      this.isSent = true
      if (content === undefined) upstream.end()
      else content.sendTo(upstream, () => this.end('too-large'))
    }
    const onClose = (cause?: Error): void => {
      if (this.isOver || this.#response?.complete) return
      this.end('failed', cause ?? new Error('the endpoint closed the connection'))
    }
    upstream.on('error', onClose).on('close', onClose)
    upstream.on('response', (response) => {
      agent.onResponse(response)
      this.#receive(response)
    })
    if (isWebSocket) upstream.on('upgrade', (...upgraded) => this.#tunnel(...upgraded))
    if (content !== undefined) upstream.on('socket', readAfterWriteError)
    if (upstream.reusedSocket) send()
    else upstream.on('socket', (socket) => socket.once(agent.connectEvent, send))
  }

  #receive(response: IncomingMessage): void {
    this.#response = response
    this.receive({ status: response.statusCode ?? 0, headers: response.headers }, response)
    response.on('end', () =>
      this.complete(response.rawTrailers.length > 0 ? response.trailers : undefined),
    )
  }

  /** Nothing that the client sends after its request is forwarded before this point. */
  #tunnel(response: IncomingMessage, endpoint: Socket, early: Buffer): void {
    const { statusCode, headers } = response
    const { downstream } = this
    // The tunnel closes both sides when either fails.
    endpoint.on('error', () => {})
    const isAccepted = statusCode === 101 && /^websocket$/i.test(headers.upgrade ?? '')
    if (!isAccepted || !this.respond({ status: 101, headers })) {
      endpoint.destroy()
      return
    }
    this.#response = response
    this.#upstream = undefined
    downstream.flushHead()
    downstream.registerTunnel(tunnel(downstream.request.socket, endpoint, early))
  }
}

function withFraming(headers: string[], { request, content, isWebSocket }: Downstream): string[] {
  const length = content === undefined ? '0' : request.headers['content-length']
  const isRead = request.method === 'GET' || request.method === 'HEAD'
  if (length === undefined) headers.push('transfer-encoding', 'chunked')
  else if (content !== undefined || !isRead) headers.push('content-length', String(Number(length)))
  if (isWebSocket) headers.push('connection', 'upgrade', 'upgrade', 'websocket')
  // Some servers ignore the body of a GET, and would read it as the next request.
  else if (content !== undefined && isRead) headers.push('connection', 'close')
  return headers
}

function toHeaderObject(headers: readonly string[]): Record<string, string> {
  return Object.fromEntries(
    headers.flatMap((name, at) => (at % 2 ? [] : [[name, headers[at + 1] ?? '']])),
  )
}

/** HTTP/2 can end a request with an empty frame. Servers such as Fastify take chunks for a body, and demand its type. */
function skipChunkingIfEmpty(upstream: ClientRequest): void {
  const end = upstream.end.bind(upstream)
  upstream.end = () => {
    if (!upstream.headersSent)
      upstream.setHeader('content-length', 0).removeHeader('transfer-encoding')
    return end()
  }
}

type WriteCallback = (error?: NodeJS.ErrnoException | null) => void

/**
 * An endpoint may answer an upload early and close (RFC 9112, section 9.5). Node destroys a socket at the first write that
 * fails, with that answer unread. Here such a write never ends, and the reading side reports the end of the connection.
 */
export function readAfterWriteError(socket: Socket): void {
  if (Object.hasOwn(socket, '_write')) return
  const { _write, _writev } = socket
  const unlessBroken =
    (done: WriteCallback): WriteCallback =>
    (error) => {
      if (error?.code !== 'EPIPE' && error?.code !== 'ECONNRESET') done(error)
    }
  socket._write = (chunk, encoding, done) =>
    _write.call(socket, chunk, encoding, unlessBroken(done))
  socket._writev = (chunks, done) => _writev?.call(socket, chunks, unlessBroken(done))
}
