/**
 * One attempt to forward a request to an endpoint, in any version of HTTP. The client sees nothing until the response is known
 * to be valid. A short response is buffered until it is complete, so that a failure can still be retried.
 *
 * A subclass sends the request, and calls `receive` with the response's head and `complete` at its end. The response is then
 * in one of three states:
 *
 *   declined    The caller would rather try another endpoint. The body is paused until it calls `commit` or `cancel`.
 *   buffered    It is short, and collects in `#held`. It is sent at `complete`, or earlier at `commit`.
 *   streaming   The head has been sent, and each chunk follows at once. A failure can now only cut the response off.
 *
 * `end` reports the result once, and frees the connection.
 */
import type { IncomingHttpHeaders, IncomingMessage, ServerResponse } from 'node:http'
import type { Readable } from 'node:stream'
import { brotliDecompressSync, unzipSync } from 'node:zlib'
import type { ForwardEnd, Forwarded, ForwardRequest, ResponseReader } from '../../http/exchange.ts'
import {
  appendRequestHeaders,
  hasUnsupportedCoding,
  responseHeaders,
  viaHeader,
} from './proxy-headers.ts'
import { bufferedBytesMax, type ReplayableBody } from './replayable-body.ts'

export interface Downstream {
  readonly request: IncomingMessage
  readonly response: ServerResponse
  readonly target: string
  readonly host: string
  /** `undefined`: the request has no body. */
  readonly content: ReplayableBody | undefined
  readonly isWebSocket: boolean
  /**
   * @param isWhole neither a body nor trailers follow.
   * @returns `false` if no response can be sent any more, or not this one.
   */
  writeHead(status: number, headers: IncomingHttpHeaders, isWhole?: boolean): boolean
  /** Sends the head without waiting for the body. */
  flushHead(): void
  /** @param goAway closes the tunnel when the server drains. */
  registerTunnel(goAway: () => void): void
}

export interface ResponseHead {
  readonly status: number
  readonly headers: IncomingHttpHeaders
  /** The response has only headers. gRPC sends errors in this form, and its clients require it. */
  readonly isWhole?: boolean
}

export abstract class ForwardedRequest implements Forwarded {
  protected readonly downstream: Downstream
  protected readonly attempt: ForwardRequest
  protected isOver = false
  #head: ResponseHead | undefined
  #body: Readable | undefined
  /** The buffered chunks of a short response. */
  #held: Buffer[] | undefined
  /** Set while a declined response waits for `commit` or `cancel`. An empty body ends although it is paused. */
  #declined: { complete?: () => void } | undefined
  #reader: ResponseReader | undefined
  /** The head has been sent to the client. */
  #isResponding = false
  /** When the body last moved. `undefined` while it is paused, and once it is complete. */
  #movedMs: number | undefined
  isSent = false

  constructor(downstream: Downstream, attempt: ForwardRequest) {
    this.downstream = downstream
    this.attempt = attempt
  }

  /** Frees the connection or the stream. */
  protected abstract release(): void

  get silentMs(): number | undefined {
    return this.#movedMs === undefined ? undefined : performance.now() - this.#movedMs
  }

  cancel(): void {
    if (this.isOver) return
    this.isOver = true
    this.release()
  }

  /** Gives up the chance of a retry, and sends what is declined or buffered. @returns whether there was such a response. */
  commit(): boolean {
    const held = this.#held
    if (held === undefined || this.isOver) return false
    const declined = this.#declined
    this.#declined = undefined
    if (declined?.complete) {
      declined.complete()
      return true
    }
    if (declined) this.#body?.resume()
    this.#held = undefined
    this.#stream()
    for (const chunk of held) this.#forwardChunk(chunk)
    return true
  }

  protected end(end: ForwardEnd, cause?: unknown): void {
    if (this.isOver || this.#declined?.complete) return
    this.cancel()
    if (this.#isResponding && end !== 'completed') this.#cutOff(end)
    this.attempt.ended(end, cause)
  }

  /** The client must not take a partial response for a whole one. gRPC can say so in trailers, and all others get a reset. */
  #cutOff(end: ForwardEnd): void {
    const { request, response } = this.downstream
    const type = this.#head?.headers['content-type'] ?? ''
    const isGrpc = 'stream' in request && /^application\/grpc(?:[+;]|$)/i.test(type)
    const trailers = isGrpc && end !== 'idle' ? this.attempt.grpcTrailers?.(end) : undefined
    if (trailers === undefined)
      return void response.destroy(new Error('the response is incomplete'))
    response.addTrailers(trailers)
    response.end()
  }

  /** Alternating names and values, without the framing headers. */
  protected requestHeaders(): string[] {
    const { request, host } = this.downstream
    const { headers: forwarding, trace } = this.attempt
    const headers = ['host', host, ...forwarding, 'via', viaHeader(request)]
    if (trace === undefined) appendRequestHeaders(headers, request.headers)
    else {
      const { tracestate: _, ...others } = request.headers
      appendRequestHeaders(headers, { ...others, ...trace })
    }
    return headers
  }

  /** The caller calls `complete` when the body has ended. */
  protected receive(head: ResponseHead, body: Readable): void {
    const { status, headers } = head
    if (status < 200 || status > 599 || hasUnsupportedCoding(headers)) {
      const fault = hasUnsupportedCoding(headers)
        ? 'an unsupported Transfer-Encoding'
        : `the status ${status}`
      this.end('failed', new Error(`the response has ${fault}`))
      return
    }
    if (this.isOver) return
    const isDeclined = this.attempt.declines?.(status, headers['retry-after'] !== undefined)
    if (this.isOver) return
    if (isDeclined) {
      this.#declined = {}
      body.pause()
    }
    this.#head = head
    this.#body = body
    this.#movedMs = performance.now()
    this.#reader = this.attempt.inspect?.(status, headers, decompress)
    body.on('data', (chunk: Buffer) => {
      this.#movedMs = performance.now()
      this.#reader?.read(chunk)
      this.#forwardChunk(chunk)
    })
    if (isDeclined || Number(headers['content-length']) <= bufferedBytesMax) this.#held = []
    // What has arrived with the head is parsed first, and may still turn out to be malformed.
    else process.nextTick(() => this.#stream())
  }

  protected complete(trailers?: IncomingHttpHeaders): void {
    if (this.#declined) {
      this.#declined.complete = () => this.complete(trailers)
      return
    }
    if (!this.respond(this.#head)) return
    this.#movedMs = undefined
    this.#reader?.end(trailers)
    const { response } = this.downstream
    try {
      if (trailers !== undefined) response.addTrailers(responseHeaders(trailers, undefined))
    } catch (cause) {
      this.end('failed', cause)
      return
    }
    const held = this.#held ?? []
    response.end(held.length > 1 ? Buffer.concat(held) : held[0])
    this.end('completed')
  }

  #forwardChunk(chunk: Buffer): void {
    if (this.#held !== undefined) this.#held.push(chunk)
    else if (this.respond(this.#head) && !this.downstream.response.write(chunk)) {
      this.#movedMs = undefined
      this.#body?.pause()
    }
  }

  /** Sends the headers now, because the first bytes of the body may come much later. */
  #stream(): void {
    const { response } = this.downstream
    const needsFlush = !this.#isResponding
    if (!this.respond(this.#head)) return
    if (needsFlush) this.downstream.flushHead()
    response.on('drain', () => {
      this.#movedMs = performance.now()
      this.#body?.resume()
    })
    response.on('timeout', () => {
      this.end('idle', new Error('no byte moved within idleMs'))
      response.destroy()
    })
  }

  /** Sends the head, once. @returns whether the body may follow. */
  protected respond(head: ResponseHead | undefined): boolean {
    if (this.isOver || head === undefined) return false
    if (this.#isResponding) return true
    const { status, headers, isWhole } = head
    const outgoing = responseHeaders(headers, this.attempt.cookie)
    // HTTP/2 clients reject a 204 that declares a body.
    if (status === 204) delete outgoing['content-length']
    if (status === 101) Object.assign(outgoing, { connection: 'upgrade', upgrade: 'websocket' })
    // A 426 must name the protocol (RFC 9110, section 15.5.22). HTTP/2 has no such header.
    const canUpgrade = this.downstream.request.httpVersionMajor === 1
    if (status === 426 && canUpgrade && headers.upgrade !== undefined) {
      Object.assign(outgoing, { connection: 'upgrade', upgrade: headers.upgrade })
    }
    this.#isResponding = this.downstream.writeHead(status, outgoing, isWhole)
    if (this.#isResponding) this.attempt.responded(status)
    else this.end('failed', new Error('the response headers could not be sent to the client'))
    return this.#isResponding
  }
}

export function decompress(encoding: string, bytes: Uint8Array): Uint8Array | undefined {
  const expand = encoding === 'br' ? brotliDecompressSync : unzipSync
  try {
    return expand(bytes, { maxOutputLength: bufferedBytesMax })
  } catch {
    return undefined
  }
}
