/**
 * A forwarded request: one attempt at one endpoint, over HTTP/1.1. The client sees nothing until the response is known to
 * be HTTP, and a short response is held until it is whole, so that a failure leaves room for another attempt.
 */
import {
  type ClientRequest,
  request as httpRequest,
  type IncomingMessage,
  type ServerResponse,
} from 'node:http'
import type { Socket } from 'node:net'
import type { ForwardEnd, Forwarded, ForwardRequest } from '../../http/exchange.ts'
import type { ConnectionPool } from './connection-pool.ts'
import { appendRequestHeaders, hasForeignCoding, responseHeaders } from './proxy-headers.ts'
import { keptBytesMax, type ReplayableBody } from './replayable-body.ts'

export interface Downstream {
  readonly request: IncomingMessage
  readonly response: ServerResponse
  readonly host: string
  /** `undefined`: the request has no body. */
  readonly content: ReplayableBody | undefined
  readonly isWebSocket: boolean
  /** @returns `false` if no response can be sent any more, or not this one. */
  writeHead(status: number, headers: IncomingMessage['headers']): boolean
}

export class ForwardedRequest implements Forwarded {
  readonly #downstream: Downstream
  readonly #asked: ForwardRequest
  #upstream: ClientRequest | undefined
  #answer: IncomingMessage | undefined
  #isResponding = false
  #isOver = false
  isSent = false

  constructor(downstream: Downstream, asked: ForwardRequest, agent: ConnectionPool) {
    this.#downstream = downstream
    this.#asked = asked
    try {
      this.#begin(agent)
    } catch {
      // The registry has an address that is none.
      process.nextTick(() => this.#end('failed'))
    }
  }

  cancel(): void {
    if (this.#isOver) return
    this.#isOver = true
    const upstream = this.#upstream
    if (upstream === undefined) return
    this.#downstream.content?.detach(upstream)
    // A connection serves again only if both messages have ended.
    if (!upstream.writableEnded || !this.#answer?.readableEnded) upstream.destroy()
  }

  #end(end: ForwardEnd): void {
    if (this.#isOver) return
    this.cancel()
    if (this.#isResponding && end !== 'completed') {
      this.#downstream.response.destroy(new Error('the response is incomplete'))
    }
    this.#asked.ended(end)
  }

  #begin(agent: ConnectionPool): void {
    const { request, content, isWebSocket } = this.#downstream
    const { method, url: path } = request
    const headers = headersOf(this.#downstream, this.#asked)
    const upstream = httpRequest({
      agent,
      host: this.#asked.address,
      method,
      path,
      headers,
      insecureHTTPParser: false,
    })
    this.#upstream = upstream
    const send = (): void => {
      if (this.#isOver) return
      this.isSent = true
      if (content === undefined) upstream.end()
      else content.sendTo(upstream, () => this.#end('too-large'))
    }
    const closed = (): void => {
      if (!this.#answer?.complete) this.#end('failed')
    }
    upstream.on('error', closed).on('close', closed)
    upstream.on('response', (answer) => this.#receive(answer))
    if (isWebSocket) upstream.on('upgrade', (...upgraded) => this.#tunnel(...upgraded))
    if (upstream.reusedSocket) send()
    else
      upstream.on('socket', (socket) => (socket.connecting ? socket.on('connect', send) : send()))
  }

  #receive(answer: IncomingMessage): void {
    const { statusCode = 0, headers } = answer
    if (statusCode < 200 || statusCode > 599 || hasForeignCoding(headers)) {
      this.#end('failed')
      return
    }
    this.#answer = answer
    const { response } = this.#downstream
    const isShort = Number(headers['content-length']) <= keptBytesMax
    const held: Buffer[] = []
    answer.on('data', (chunk: Buffer) => {
      if (isShort) held.push(chunk)
      else if (this.#respond(answer) && !response.write(chunk)) answer.pause()
    })
    answer.on('end', () => {
      if (!this.#respond(answer)) return
      response.end(held.length > 1 ? Buffer.concat(held) : held[0])
      this.#end('completed')
    })
    if (isShort) return
    response.on('drain', () => answer.resume())
    // The first event may be far off, and the client waits for the head.
    if (headers['content-type']?.startsWith('text/event-stream') && this.#respond(answer)) {
      response.flushHeaders()
    }
  }

  /** Sends the head, once. @returns whether the body may follow. */
  #respond({ statusCode = 0, headers }: IncomingMessage): boolean {
    if (this.#isOver || this.#isResponding) return !this.#isOver
    const passed = responseHeaders(headers, this.#asked.cookie)
    if (statusCode === 101) Object.assign(passed, { connection: 'upgrade', upgrade: 'websocket' })
    this.#isResponding = this.#downstream.writeHead(statusCode, passed)
    if (this.#isResponding) this.#asked.responded(statusCode)
    else this.#end('failed')
    return this.#isResponding
  }

  /** Only now does anything that the client sent after its request go on. */
  #tunnel(answer: IncomingMessage, endpoint: Socket, early: Buffer): void {
    const { request, response } = this.#downstream
    const client = request.socket
    endpoint.on('error', () => {})
    const isAccepted =
      answer.statusCode === 101 && /^websocket$/i.test(answer.headers.upgrade ?? '')
    if (!isAccepted || !this.#respond(answer)) {
      endpoint.destroy()
      return
    }
    this.#answer = answer
    response.flushHeaders()
    client.removeAllListeners('data').write(early)
    endpoint.pipe(client).pipe(endpoint)
    // Neither side is cut off before it has got what the other one sent.
    this.#upstream = undefined
    endpoint.on('close', () => client.destroySoon())
    client.on('close', () => endpoint.setTimeout(5_000, () => endpoint.destroy()).destroySoon())
  }
}

function headersOf(
  downstream: Downstream,
  { headers: forwarding, trace }: ForwardRequest,
): string[] {
  const { request, host, content, isWebSocket } = downstream
  const headers = ['host', host, ...forwarding]
  if (trace === undefined) appendRequestHeaders(headers, request.headers)
  else {
    const { tracestate: _, ...others } = request.headers
    appendRequestHeaders(headers, { ...others, ...trace })
  }
  const length = content === undefined ? '0' : request.headers['content-length']
  const isRead = request.method === 'GET' || request.method === 'HEAD'
  if (length === undefined) headers.push('transfer-encoding', 'chunked')
  else if (content !== undefined || !isRead) headers.push('content-length', String(Number(length)))
  if (isWebSocket) headers.push('connection', 'upgrade', 'upgrade', 'websocket')
  // Some servers ignore the body of a GET, and would read it as the next request.
  else if (content !== undefined && isRead) headers.push('connection', 'close')
  return headers
}
