/**
 * An HTTP server for HTTP/1.1, WebSocket and HTTP/2 on one port. With TLS the handshake names the protocol; without it,
 * the first bytes do (RFC 9113, section 3.3).
 */

import { once } from 'node:events'
import { createServer, IncomingMessage, type Server, ServerResponse } from 'node:http'
import { createServer as createHttp2Server, type Http2Session, type Http2Stream } from 'node:http2'
import { type AddressInfo, Server as NetServer, type Socket } from 'node:net'
import { createServer as createTlsServer } from 'node:tls'
import { errorMessage } from '../../../errors/describe-error.ts'
import { ConfigurationError } from '../../../errors/errors.ts'
import type { HttpServer, HttpServerOptions } from '../../http/exchange.ts'
import { formatAddress, parseAddress } from '../network-address.ts'
import { type HttpExchanges, hasBody, httpExchanges } from './http-exchange.ts'

/** For the TLS handshake, for the first bytes, and for the head of each request. */
const headTimeoutMs = 20_000
const headBytesMax = 16_384
/** Longer than the minute for which the load balancers of the large clouds keep a connection. */
const keepAliveMs = 75_000
const streamsMax = 128
/** Node counts the unsent bytes of a reset stream against its session for good, and refuses new streams above `sessionMemoryMb`. */
const resetsMax = 500
const sessionMemoryMb = 1_024

type Dispatch = (socket: Socket, isHttp2: boolean) => void

export interface NodeHttpServer extends HttpServer, Pick<HttpExchanges, 'closeWebSockets'> {}

/** @param intercept sees each request first. @returns whether it has taken the request. */
export async function httpServer(
  options: HttpServerOptions,
  intercept?: (request: IncomingMessage, response: ServerResponse) => boolean,
): Promise<NodeHttpServer> {
  const { listen, tls, idleMs } = options
  const exchanges = httpExchanges(options, options.accept)
  const sockets = new Set<Socket>()
  const sessions = new Set<Http2Session>()
  let isInGrace = false
  const take: HttpExchanges['take'] = (request, response) => {
    if (!intercept?.(request, response)) exchanges.take(request, response)
    else if (request.headers.expect !== undefined && !response.headersSent) response.writeContinue()
  }
  const http1 = http1Server(take)
  const http2 = createHttp2Server({
    maxSessionMemory: sessionMemoryMb,
    settings: { maxConcurrentStreams: streamsMax, maxHeaderListSize: headBytesMax },
  })
  http2.on('request', take as () => void).on('checkContinue', take as () => void)
  http2.on('session', (session) => {
    sessions.add(session)
    session.on('close', () => sessions.delete(session))
    closeAfterResets(session)
  })
  http2.setTimeout(Math.max(idleMs, keepAliveMs))

  // The server of HTTP/1 keeps the port, because it enforces its timeouts only while it listens.
  const [parseHttp1] = http1.listeners('connection')
  const dispatch: Dispatch = (socket, isHttp2) => {
    if (!http1.listening && (isHttp2 || !isInGrace)) socket.destroy()
    else if (isHttp2) {
      // A session learns only from `close` that its peer has left.
      socket.allowHalfOpen = false
      http2.emit('connection', socket)
    } else {
      parseHttp1?.call(http1, socket)
      socket.resume()
    }
  }
  const detectProtocol =
    tls === undefined ? dispatchByPreface(dispatch) : dispatchByAlpn(tls, dispatch)
  http1.removeAllListeners('connection').on('connection', (socket: Socket) => {
    sockets.add(socket)
    socket.on('error', () => {}).on('close', () => sockets.delete(socket))
    detectProtocol(socket)
  })
  http1.maxConnections = options.connectionsMax
  http1.listen(listen.startsWith(':') ? { port: Number(listen.slice(1)) } : parseAddress(listen))
  await once(http1, 'listening').catch((cause: Error) => {
    throw new ConfigurationError(`cannot listen on ${listen}: ${errorMessage(cause)}`, { cause })
  })
  // An error while accepting costs that connection, not the process.
  http1.on('error', () => {})
  const { address, port } = http1.address() as AddressInfo

  async function drain(graceMs: number): Promise<void> {
    exchanges.drain()
    for (const session of sessions) session.close()
    if (graceMs > 0) {
      isInGrace = true
      await new Promise<void>((resolve) => {
        // A request that has arrived while the event loop was busy is read before the connections close.
        const timer = setTimeout(() => setImmediate(resolve), graceMs)
        // Unlike the `close` of an HTTP server, this one leaves idle connections open.
        NetServer.prototype.close.call(http1, () => {
          clearTimeout(timer)
          resolve()
        })
      })
    }
    isInGrace = false
    http1.close()
  }

  return {
    address: formatAddress(address, port),
    closeWebSockets: exchanges.closeWebSockets,
    setIdleMs(nextMs) {
      exchanges.setIdleMs(nextMs)
      for (const target of [http2, ...sessions]) target.setTimeout(Math.max(nextMs, keepAliveMs))
    },
    drain,
    async close() {
      await drain(0)
      // The last HTTP/2 frames are sent in the next tick.
      await new Promise(setImmediate)
      const closings = [...sockets].map(
        (socket) => new Promise((closed) => socket.destroy().once('close', closed)),
      )
      // The requests must end first, or their endpoints would be reported as failed.
      await Promise.all(closings)
      await new Promise(setImmediate)
      exchanges.close()
    },
  }
}

/**
 * Node hands over the raw connection for every upgrade. Only WebSocket may have it, because an `h2c` tunnel would bypass all
 * routes. Other upgrades are ignored, as RFC 9110 allows, and served as ordinary requests.
 */
class Request extends IncomingMessage {
  declare offersUpgrade: boolean

  get upgrade(): boolean {
    if (!this.offersUpgrade) return false
    if (this.method === 'CONNECT') return true // nobody listens for it, so Node closes the connection
    return (
      this.method === 'GET' && /^websocket$/i.test(this.headers.upgrade ?? '') && !hasBody(this)
    )
  }

  set upgrade(isOffered: boolean) {
    this.offersUpgrade = isOffered
  }
}

function http1Server(take: HttpExchanges['take']): Server {
  const options = {
    IncomingMessage: Request as typeof IncomingMessage,
    insecureHTTPParser: false,
    // A second Host or Authorization is then malformed, instead of dropped in silence.
    joinDuplicateHeaders: true,
    maxHeaderSize: headBytesMax,
    headersTimeout: headTimeoutMs,
    // The time limit of an upload is that of its route.
    requestTimeout: 0,
    keepAliveTimeout: keepAliveMs,
    connectionsCheckingInterval: 5_000,
  }
  const server = createServer(options, take).on('checkContinue', take)
  // With a limit Node would obey a late Content-Length and hide it from us. The size of the head is limit enough.
  server.maxHeadersCount = 0
  return server.on('upgrade', (request, socket: Socket, early) => {
    const response = new ServerResponse(request)
    const destroy = (): void => void socket.destroy()
    // A client must wait for the response before it sends more (RFC 6455, section 4.1).
    socket
      .on('error', () => {})
      .on('timeout', destroy)
      .on('data', destroy)
    socket.on('end', () => socket.destroySoon()).on('drain', () => response.emit('drain'))
    if (early.length > 0) return destroy()
    try {
      response.assignSocket(socket)
    } catch {
      return destroy() // an earlier request is still being answered
    }
    response.shouldKeepAlive = false
    response.on('finish', () => socket.destroySoon())
    take(request, response)
  })
}

function dispatchByPreface(dispatch: Dispatch): (socket: Socket) => void {
  return (socket) => {
    let first = Buffer.alloc(0)
    const destroy = (): void => void socket.destroy()
    const onData = (chunk: Buffer): void => {
      first = Buffer.concat([first, chunk])
      if (first.length < 4) return
      socket.pause().setTimeout(0).off('timeout', destroy).off('end', destroy).off('data', onData)
      socket.unshift(first)
      dispatch(socket, first.toString('latin1', 0, 4) === 'PRI ')
    }
    socket.setTimeout(headTimeoutMs).on('timeout', destroy).on('end', destroy).on('data', onData)
  }
}

function dispatchByAlpn(
  { cert, key }: NonNullable<HttpServerOptions['tls']>,
  dispatch: Dispatch,
): (socket: Socket) => void {
  try {
    const options = {
      cert,
      key,
      ALPNProtocols: ['h2', 'http/1.1'],
      handshakeTimeout: headTimeoutMs,
    }
    const server = createTlsServer(options, (socket) =>
      dispatch(socket, socket.alpnProtocol === 'h2'),
    )
    server.on('tlsClientError', (_, socket) => socket.destroy())
    return (socket) => server.emit('connection', socket)
  } catch (cause) {
    throw new ConfigurationError(`cert and key of tls cannot be used: ${errorMessage(cause)}`, {
      cause,
    })
  }
}

/** The streams in flight finish, and the client opens another connection. */
function closeAfterResets(session: Http2Session): void {
  let resets = 0
  function countReset(this: Http2Stream): void {
    if (!this.rstCode) return
    resets += 1
    if (resets === resetsMax) session.close()
  }
  session.on('stream', (stream: Http2Stream) => stream.on('close', countReset))
}
