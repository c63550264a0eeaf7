/**
 * A request that is forwarded as a stream of HTTP/2, with the trailers that gRPC needs.
 */
import type { IncomingHttpHeaders, OutgoingHttpHeaders } from 'node:http'
import { type ClientHttp2Session, type ClientHttp2Stream, constants } from 'node:http2'
import type { ForwardRequest } from '../../http/exchange.ts'
import { type Downstream, ForwardedRequest } from './forwarded-request.ts'
import type { SessionLease, SessionPool } from './session-pool.ts'

/** More than flow control lets through, with the usual window of 64 KiB, before an endpoint has accepted the stream. */
const refusedBytesMax = 262_144

export class Http2Request extends ForwardedRequest {
  /** Any other way of closing a stream would first end its body, so a partial body would look complete. */
  readonly #abort = new AbortController()
  #lease: SessionLease | undefined
  #stream: ClientHttp2Stream | undefined
  #hasResponse = false

  constructor(downstream: Downstream, attempt: ForwardRequest, pool: SessionPool) {
    super(downstream, attempt)
    void this.#begin(pool)
  }

  protected release(): void {
    const stream = this.#stream
    if (stream !== undefined) this.downstream.content?.detach(stream)
    if (stream?.closed === false) this.#abort.abort()
    this.#lease?.release()
  }

  async #begin(pool: SessionPool): Promise<void> {
    try {
      this.#lease = pool.lease(this.attempt.address)
      const session = await this.#lease.session
      if (this.isOver) return
      if (!this.#lease.isOverLimit()) return this.#send(session, pool.scheme)
      // It would wait behind the other streams, and be refused at the next GOAWAY.
      this.#lease.release()
      this.#lease = undefined
      await this.#begin(pool)
    } catch (cause) {
      process.nextTick(() => this.end('failed', cause))
    }
  }

  #send(session: ClientHttp2Session, scheme: string): void {
    const { content } = this.downstream
    if (session.closed || session.destroyed) {
      this.end('refused', new Error('the endpoint is closing the connection'))
      return
    }
    const options = { endStream: content === undefined, signal: this.#abort.signal }
    const stream = session.request(this.#headers(scheme), options)
    this.#stream = stream
    this.isSent = true
    const { id = 0 } = stream
    const hasEndStream = watchEndStream(stream)
    let failure: unknown
    stream.on('response', (headers, flags) => {
      this.#hasResponse = true
      this.#lease?.onResponse()
      this.#receive(
        stream,
        headers,
        (flags & constants.NGHTTP2_FLAG_END_STREAM) !== 0,
        hasEndStream,
      )
    })
    stream.on('error', (error) => {
      failure = error
    })
    stream.on('close', () => {
      // RFC 9113, section 8.7: the endpoint has not processed a stream that it refuses, or that is past its GOAWAY.
      const isRefused =
        !this.#hasResponse &&
        (stream.rstCode === constants.NGHTTP2_REFUSED_STREAM || this.#lease?.isPastGoAway(id))
      if (this.isOver) return
      if (isRefused) {
        this.isSent = false
        this.#lease?.retire()
      }
      this.end(isRefused ? 'refused' : 'failed', failure ?? closedEarlyError(stream))
    })
    content?.keepUpTo(refusedBytesMax)
    content?.sendTo(stream, () => this.end('too-large'))
  }

  #receive(
    stream: ClientHttp2Stream,
    headers: IncomingHttpHeaders,
    isWhole: boolean,
    hasEndStream: () => boolean,
  ): void {
    const status = Number(headers[':status'])
    // RFC 9110, section 8.6: these give the length of a body that they do not have.
    const hasNoBody = this.downstream.request.method === 'HEAD' || status === 304
    const length = hasNoBody ? 0 : Number(headers['content-length'] ?? 0)
    let trailers: IncomingHttpHeaders | undefined
    let sizeBytes = 0
    this.receive({ status, headers, isWhole }, stream)
    stream.on('trailers', (received) => {
      trailers = received
    })
    stream.on('data', (chunk: Buffer) => {
      sizeBytes += chunk.length
    })
    // Node also ends the body of a stream that was reset.
    stream.on('end', () => {
      // After a GOAWAY, a connection that is reset destroys its streams without an error code.
      const hasAllBytes = length > 0 ? sizeBytes >= length : !stream.destroyed && hasEndStream()
      const isComplete = isWhole || trailers !== undefined || (!stream.rstCode && hasAllBytes)
      if (isComplete) this.complete(trailers)
      else this.end('failed', closedEarlyError(stream))
    })
  }

  #headers(scheme: string): OutgoingHttpHeaders {
    const { request, target, content } = this.downstream
    const [, host, ...fields] = this.requestHeaders()
    const headers: OutgoingHttpHeaders = {
      ':method': request.method,
      ':scheme': scheme,
      ':authority': host || this.attempt.address,
      ':path': target,
    }
    for (let at = 0; at < fields.length; at += 2) headers[fields[at] ?? ''] = fields[at + 1]
    const { te = '', 'content-length': length } = request.headers
    if (content !== undefined && length !== undefined) headers['content-length'] = Number(length)
    if (/\btrailers\b/i.test(String(te))) headers.te = 'trailers'
    return headers
  }
}

/**
 * Node has no event for END_STREAM, and ends the body in the same way after a reset with `NO_ERROR`. But only END_STREAM ends it
 * before the stream is closed. Other runtimes have another order.
 */
function watchEndStream(stream: ClientHttp2Stream): () => boolean {
  let hasEndStream = Boolean(process.versions.bun || process.versions.deno)
  const { push } = stream
  stream.push = (chunk, encoding) => {
    if (chunk === null && !stream.closed) hasEndStream = true
    return push.call(stream, chunk, encoding)
  }
  return () => hasEndStream
}

function closedEarlyError({ rstCode }: ClientHttp2Stream): Error {
  return new Error(`the endpoint closed the stream early, with HTTP/2 error code ${rstCode}`)
}
