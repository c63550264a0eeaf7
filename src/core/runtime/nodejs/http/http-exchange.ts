/**
 * HTTP exchanges over the requests and responses of `node:http`, and over those of `node:http2`, which imitate them.
 */
import {
  type IncomingHttpHeaders,
  type IncomingMessage,
  METHODS,
  type ServerResponse,
} from 'node:http'
import type { Http2ServerRequest } from 'node:http2'
import { Socket } from 'node:net'
import { CancelledError } from '../../../errors/errors.ts'
import type {
  ExchangeLimits,
  Forwarded,
  ForwardRequest,
  HttpExchange,
  HttpHeaders,
  ResponseFilter,
} from '../../http/exchange.ts'
import { parseAbsoluteTarget } from '../../http/request-target.ts'
import type { Downstream } from './forwarded-request.ts'
import { keepOpenWhileAnswered, keepOpenWhilePinged } from './keepalive.ts'
import { hasUnsupportedCoding } from './proxy-headers.ts'
import { ReplayableBody } from './replayable-body.ts'
import { NodeUpstream } from './upstream.ts'

export interface HttpExchanges {
  /** A listener for the event `request`. */
  take(request: IncomingMessage, response: ServerResponse): void
  setIdleMs(idleMs: number): void
  /** Closes the open WebSockets, and later ones, with 1001. */
  closeWebSockets(): void
  /** The same, and from now on each response closes its connection. */
  drain(): void
  /** Breaks the connections to endpoints. */
  close(): void
}

interface ServerState extends ExchangeLimits {
  idleMs: number
  /** For plain HTTP/1.1. */
  readonly upstream: NodeUpstream
  /** Each closes one WebSocket. `undefined` once they have been called. */
  tunnels: Set<() => void> | undefined
  isDraining: boolean
}

/** The most pipelined requests that may wait on a connection. With more, the connection is destroyed. */
const pipelinedMax = 32
/** How long the rest of a request body is read and discarded after the response: in HTTP/2, and in HTTP/1.1. */
const lingerMs = 5_000
const connectionLingerMs = 30_000
/** Connections that have had their last response, and are only read to their end. */
const lingering = new WeakSet<Socket>()
const methods: ReadonlySet<string> = new Set(METHODS)

export function httpExchanges(
  { bodyBytesMax, idleMs }: ExchangeLimits,
  accept: (exchange: HttpExchange) => void,
): HttpExchanges {
  const upstream = new NodeUpstream({ isHttp2: false })
  const shared: ServerState = {
    bodyBytesMax,
    idleMs,
    upstream,
    tunnels: new Set(),
    isDraining: false,
  }
  const pipelined = new WeakMap<Socket, number>()

  /** Node does not tell a pipelined response that its client has disconnected, so it is handled only once it has the socket. */
  function defer(request: IncomingMessage, response: ServerResponse): void {
    const { socket } = request
    const count = (pipelined.get(socket) ?? 0) + 1
    pipelined.set(socket, count)
    if (count > pipelinedMax) socket.destroy()
    response.once('socket', () => {
      pipelined.set(socket, (pipelined.get(socket) ?? 1) - 1)
      process.nextTick(take, request, response)
    })
  }

  function take(request: IncomingMessage, response: ServerResponse): void {
    if (response.socket === null) defer(request, response)
    else if (!request.socket.destroyed && !lingering.has(request.socket)) {
      const exchange = new NodeExchange(request, response, shared)
      // A connection that was reset has no address any more, and would bypass its client's limit.
      if (exchange.remote !== '' && isWellFormed(exchange)) accept(exchange)
      else exchange.refuse()
    }
  }

  function closeWebSockets(): void {
    for (const goAway of shared.tunnels ?? []) goAway()
    shared.tunnels = undefined
  }

  return {
    take,
    closeWebSockets,
    setIdleMs(nextMs) {
      shared.idleMs = nextMs
    },
    drain() {
      shared.isDraining = true
      closeWebSockets()
    },
    close: () => upstream.destroy(),
  }
}

/** Rejects requests that Node's parsers accept but an endpoint might parse differently or fail on. */
function isWellFormed({ request, method, target, host, version }: NodeExchange): boolean {
  const { headers } = request
  if (version !== '1.1' && headers['transfer-encoding'] !== undefined) return false
  // A target in absolute form overrides Host (RFC 9112, section 3.2.2).
  if (target === request.url && (headers.host ?? host) !== host) return false
  if (hasUnsupportedCoding(headers) || headers.host?.includes(',')) return false
  const isTarget = /^\/[!"$-~]*$/.test(target) || (method === 'OPTIONS' && target === '*')
  return methods.has(method) && isTarget && /^[\w.:[\]-]*$/.test(host)
}

/** Detects HTTP/2 by its stream, because an HTTP/1 request line can claim any version. */
function streamOf(request: IncomingMessage): Http2ServerRequest['stream'] | undefined {
  return (request as Partial<Pick<Http2ServerRequest, 'stream'>>).stream
}

/** A stream stays open until its request has ended too, so a client that keeps sending would occupy it for ever. */
function discardStreamBody(request: IncomingMessage, stream: Http2ServerRequest['stream']): void {
  request.resume()
  if (stream.endAfterHeaders || request.readableEnded) return
  const timer = setTimeout(() => stream.close(), lingerMs).unref()
  stream.on('close', () => clearTimeout(timer))
}

/** Many clients read no response before they have sent the whole body, but none may send for ever. */
function discardRequestBody(request: IncomingMessage): void {
  const { socket } = request
  if (request.complete || socket.destroyed) return
  const timer = setTimeout(() => socket.destroy(), connectionLingerMs).unref()
  const done = (): void => {
    clearTimeout(timer)
    socket.off('close', done)
  }
  socket.on('close', done)
  request.on('end', done)
}

/**
 * A lingering close (RFC 9112, section 9.6). Node closes a connection right after its last response, and a client that is
 * still uploading then gets a reset, which nginx reports as 502.
 */
function closeAfterBody(request: IncomingMessage): void {
  const { socket } = request
  const close = (): void => Socket.prototype.destroySoon.call(socket)
  socket.destroySoon = () => {
    if (request.complete) return close()
    lingering.add(socket)
    socket.end()
    request.once('end', close)
  }
}

/** Node damages the non-ASCII bytes of a Content-Disposition that follows Content-Length (nodejs/node#58240). */
function withLengthLast(headers: IncomingHttpHeaders): IncomingHttpHeaders {
  if (headers['content-disposition'] === undefined) return headers
  const { 'content-length': length, ...others } = headers
  return length === undefined ? headers : { ...others, 'content-length': length }
}

export function hasBody(request: IncomingMessage): boolean {
  const { 'content-length': length, 'transfer-encoding': coding } = request.headers
  if (length !== undefined) return Number(length) > 0
  return coding !== undefined || streamOf(request)?.endAfterHeaders === false
}

class NodeExchange implements HttpExchange, Downstream {
  readonly #shared: ServerState
  readonly #listeners: (() => void)[] = []
  #isLast = false
  #filter: ResponseFilter | undefined
  readonly request: IncomingMessage
  readonly response: ServerResponse
  readonly method: string
  readonly target: string
  readonly version: string
  readonly host: string
  readonly remote: string
  readonly isSecure: boolean
  readonly isWebSocket: boolean
  readonly content: ReplayableBody | undefined
  isOver = false

  constructor(request: IncomingMessage, response: ServerResponse, shared: ServerState) {
    const { headers, socket } = request
    const { remoteAddress = '' } = socket
    this.#shared = shared
    this.request = request
    this.response = response
    this.method = request.method ?? ''
    const absolute =
      streamOf(request) === undefined ? parseAbsoluteTarget(request.url ?? '') : undefined
    this.target = absolute?.target ?? request.url ?? ''
    this.version = request.httpVersion
    this.host = absolute?.host ?? String(headers[':authority'] ?? headers.host ?? '')
    this.remote = remoteAddress.startsWith('::ffff:') ? remoteAddress.slice(7) : remoteAddress
    this.isSecure = (socket as { encrypted?: boolean }).encrypted === true
    this.isWebSocket = (request as { upgrade?: boolean }).upgrade === true
    this.content = hasBody(request)
      ? new ReplayableBody(request, shared.bodyBytesMax, () => this.#sendContinue())
      : undefined
    const stream = streamOf(request)
    if (stream === undefined) {
      socket.setTimeout(shared.idleMs)
      response.on('close', () => this.#close())
    } else {
      // After a malformed frame Node silently stops reading, and only this timeout ends the stream.
      stream.setTimeout(shared.idleMs, () => stream.destroy(new Error('the stream is idle')))
      if (/^application\/(?:grpc|connect\+)/i.test(headers['content-type'] ?? ''))
        keepOpenWhilePinged(stream, shared.idleMs)
      // The response to a HEAD request emits no event for a reset.
      stream.on('close', () => this.#close())
      stream.on('finish', () => discardStreamBody(request, stream))
    }
  }

  #close(): void {
    this.isOver = true
    for (const listener of this.#listeners.splice(0)) listener()
    if (this.content === undefined) return
    this.request.resume()
    if (streamOf(this.request) === undefined) discardRequestBody(this.request)
  }

  /** `100 Continue` is sent only when the body is wanted, so a request that is refused uploads nothing. */
  #sendContinue(): void {
    const { request, response } = this
    if (request.headers.expect === undefined || this.version === '1.0') return
    if (!this.isOver && !response.headersSent) response.writeContinue()
  }

  get isComplete(): boolean {
    return this.content?.isComplete ?? true
  }

  get status(): number | undefined {
    return this.response.headersSent ? this.response.statusCode : undefined
  }

  get isReplayable(): boolean {
    return this.content?.isReplayable ?? true
  }

  header(name: string): string | undefined {
    return this.request.headers[name]?.toString()
  }

  onOver(listener: () => void): void {
    this.#listeners.push(listener)
  }

  keepOpen(): void {
    const stream = streamOf(this.request)
    if (stream !== undefined) keepOpenWhileAnswered(stream)
    else this.request.socket.setTimeout(0).setKeepAlive(true, 60_000)
  }

  filterResponse(filter: ResponseFilter): void {
    this.#filter = filter
  }

  async *body(): AsyncIterable<Uint8Array> {
    this.#sendContinue()
    yield* this.request.iterator({ destroyOnReturn: false })
    if (this.request.aborted) throw new CancelledError('the client disconnected')
  }

  /** Responds as Node's parser does: with an empty 400, and then it closes the connection. */
  refuse(): void {
    this.#isLast = true
    this.respond(400, {}, '')
  }

  writeHead(status: number, original: IncomingHttpHeaders, isWhole = false): boolean {
    const { response } = this
    if (this.isOver || response.headersSent) return false
    if (this.#isLast || this.#shared.isDraining) response.shouldKeepAlive = false
    const headers = withLengthLast(this.#filter?.(original) ?? original)
    const stream = streamOf(this.request)
    if (stream === undefined && !this.#isLast && !this.isComplete) closeAfterBody(this.request)
    try {
      if (isWhole && stream !== undefined) {
        response.statusCode = status
        stream.respond({ ...headers, ':status': status }, { endStream: true })
      } else response.writeHead(status, headers)
      return true
    } catch {
      if (response.headersSent) return false
      for (const name of response.getHeaderNames()) response.removeHeader(name)
      if (stream === undefined) response.statusMessage = ''
      return false
    }
  }

  flushHead(): void {
    const { request, response } = this
    // Node flushes in the socket's encoding, and header values hold one byte in each character.
    const socket = streamOf(request) === undefined ? request.socket : undefined
    socket?.setDefaultEncoding('latin1')
    response.flushHeaders()
    socket?.setDefaultEncoding('utf8')
  }

  registerTunnel(goAway: () => void): void {
    const { tunnels } = this.#shared
    if (tunnels === undefined) goAway()
    tunnels?.add(goAway)
    this.onOver(() => tunnels?.delete(goAway))
  }

  respond(status: number, headers: HttpHeaders, body: string): void {
    const length = String(Buffer.byteLength(body))
    const all = status === 204 ? headers : { ...headers, 'content-length': length }
    if (!this.writeHead(status, all, body === '')) return
    if (body === '') this.response.end()
    else this.response.end(body)
  }

  async respondStream(
    ...[status, headers, body, trailers]: Parameters<HttpExchange['respondStream']>
  ): Promise<void> {
    const { response } = this
    if (!this.writeHead(status, headers)) return
    this.flushHead()
    let wake = (): void => {}
    response.on('drain', () => wake())
    this.onOver(() => wake())
    try {
      for await (const chunk of body) {
        if (!this.isOver && !response.write(chunk)) {
          await new Promise<void>((resolve) => {
            wake = resolve
          })
        }
        if (this.isOver) return
      }
      if (trailers !== undefined) response.addTrailers(trailers())
      response.end()
    } catch (cause) {
      response.destroy(new Error('the response is incomplete', { cause }))
    }
  }

  forward(request: ForwardRequest): Forwarded {
    const { upstream } = request
    return (upstream instanceof NodeUpstream ? upstream : this.#shared.upstream).forward(
      this,
      request,
    )
  }
}
