/**
 * The HTTP client on `node:http`, with the gateway's connection pool.
 *
 * A failure must say whether the server can have seen the request. So a `SentRequest` writes nothing of its body, and does not
 * end the request, until the connection is known to be open or the server has sent `100 Continue`. It sets `isSent` at that
 * moment. A pooled connection that closes earlier is replaced without a failure.
 */
import { readSync } from 'node:fs'
import { type ClientRequest, request as httpRequest, type IncomingMessage } from 'node:http'
import type { Socket } from 'node:net'
import type {
  HttpClient,
  HttpClientOptions,
  OutgoingRequest,
  ResponseListener,
  Sending,
} from '../../../http/client.ts'
import { ConnectionPool } from '../connection-pool.ts'
import { plainDialer, tlsDialer } from '../dialer.ts'
import { readAfterWriteError } from '../http1-request.ts'
import { type BodyContext, ResponseBody, readAheadBytes } from './response-body.ts'
import { webResponse } from './web-response.ts'

interface ClientContext extends HttpClientOptions, BodyContext {
  readonly agent: ConnectionPool
  /** The addresses that have sent `100 Continue`. */
  readonly continuing: Set<string>
}

const continuingMax = 10_000

/** @throws {ConfigurationError} the certificate or the key cannot be used. */
export function nodeHttpClient(options: HttpClientOptions): HttpClient {
  const agent = new ConnectionPool(options.tls === undefined ? plainDialer : tlsDialer(options.tls))
  const context: ClientContext = { ...options, agent, bodies: new Set(), continuing: new Set() }
  return {
    send: (address, request, listener) => new SentRequest(context, address, request, listener),
    async drain(reason) {
      // A caller that has just got its response starts to read it.
      await new Promise((resolve) => setImmediate(resolve))
      for (const body of context.bodies) if (!body.isBeingRead) body.abort(reason)
      if (context.bodies.size === 0) return
      await new Promise<void>((resolve) => {
        context.onDrained = resolve
      })
    },
    close(reason) {
      for (const body of context.bodies) body.abort(reason)
      agent.destroy()
    },
  }
}

class SentRequest implements Sending {
  isSent = false
  /** An upload waits for the caller's next chunk, so a timeout now is not the server's fault. */
  isWaitingForCaller = false
  readonly #context: ClientContext
  readonly #address: string
  readonly #host: string
  readonly #request: OutgoingRequest
  /** Cleared when it has been given the response or a failure, or the request is cancelled. It is called only once. */
  #listener: ResponseListener | undefined
  #outgoing: ClientRequest | undefined
  #body: ResponseBody | undefined

  constructor(
    context: ClientContext,
    address: string,
    request: OutgoingRequest,
    listener: ResponseListener,
  ) {
    const name = context.tls?.servername
    const host = name === undefined ? address : name + address.slice(address.lastIndexOf(':'))
    this.#host = request.host ?? host.replace(context.tls ? /:443$/ : /:80$/, '')
    this.#context = context
    this.#address = address
    this.#request = request
    this.#listener = listener
    try {
      this.#begin()
    } catch (cause) {
      // The address from the registry is malformed.
      process.nextTick(() => this.#fail(cause))
    }
  }

  cancel(reason: unknown): void {
    this.#listener = undefined
    if (this.#body === undefined) this.#outgoing?.destroy()
    else this.#body.abort(reason)
  }

  #fail(cause: unknown, isCallersFault = false): void {
    const listener = this.#listener
    this.cancel(cause)
    listener?.failed(cause, isCallersFault)
  }

  #begin(): void {
    const { agent, expectContinue } = this.#context
    const { method, target: path, body, headers: given } = this.#request
    const headers = ['host', this.#host]
    for (const [name, value] of Object.entries(given)) headers.push(name, value)
    const asksFirst = expectContinue && body !== undefined && given['content-length'] !== '0'
    if (asksFirst) headers.push('expect', '100-continue')
    const outgoing = httpRequest({ agent, host: this.#address, method, path, headers })
    this.#outgoing = outgoing
    // `#begin` may have replaced this attempt.
    const isWaiting = (): boolean => this.#outgoing === outgoing && this.#listener !== undefined
    const onClose = (cause?: Error): void => {
      // Once a response has begun, its body reports the end.
      if (!isWaiting() || this.#body !== undefined) return
      // The server had closed this idle connection, which says nothing about its health.
      if (outgoing.reusedSocket && !this.isSent) this.#begin()
      else this.#fail(cause ?? new Error('the endpoint closed the connection'))
    }
    const send = (): void => {
      if (this.isSent || !isWaiting() || outgoing.socket?.readyState !== 'open') return
      // If the server has just closed the connection, a write would end with an unknown outcome. A GET can simply be repeated.
      const isAtRisk = outgoing.reusedSocket && !asksFirst && method !== 'GET'
      if (isAtRisk && hasClosed(outgoing.socket)) return void outgoing.destroy()
      this.isSent = true
      if (body === undefined || ArrayBuffer.isView(body)) outgoing.end(body)
      else this.#upload(outgoing, body).catch((cause) => this.#fail(cause, true))
    }
    outgoing.on('error', onClose).on('close', onClose)
    outgoing.on('response', (message) => this.#receive(outgoing, message))
    if (body !== undefined) outgoing.on('socket', readAfterWriteError)
    if (asksFirst) this.#awaitContinue(outgoing, send)
    // The event loop polls between two immediates, and so sees a close that has already reached this machine.
    else if (outgoing.reusedSocket) setImmediate(() => setImmediate(send))
    else outgoing.on('socket', (socket: Socket) => socket.once(agent.connectEvent, send))
  }

  /** A server that has never sent `100 Continue` may not know it, and gets the body after `continueMs` anyway. */
  #awaitContinue(outgoing: ClientRequest, send: () => void): void {
    const { agent, continuing, continueMs } = this.#context
    outgoing.once('continue', () => {
      if (continuing.size === continuingMax) continuing.clear()
      continuing.add(this.#address)
      send()
    })
    if (continuing.has(this.#address)) return
    const sendUnlessItContinues = (): void => {
      if (!continuing.has(this.#address)) send()
    }
    const wait = () => setTimeout(sendUnlessItContinues, continueMs).unref()
    if (outgoing.reusedSocket) wait()
    else outgoing.on('socket', (socket: Socket) => socket.once(agent.connectEvent, wait))
  }

  async #upload(
    outgoing: ClientRequest,
    body: Blob | AsyncIterable<Uint8Array | string>,
  ): Promise<void> {
    let leftBytes = Number(this.#request.headers['content-length'])
    let resume = (): void => {}
    outgoing.on('close', () => resume()).flushHeaders()
    this.isWaitingForCaller = true
    for await (const chunk of Symbol.asyncIterator in body ? body : body.stream()) {
      if (outgoing.destroyed) return
      leftBytes -= Buffer.byteLength(chunk)
      // The server would read surplus bytes as another request.
      if (leftBytes < 0) break
      this.isWaitingForCaller = false
      await new Promise<void>((resolve) => {
        resume = resolve
        if (outgoing.write(chunk, () => resolve())) resolve()
      })
      if (outgoing.destroyed) return
      this.isWaitingForCaller = true
    }
    // Without `content-length` this is `NaN`, which passes both checks.
    if (Math.abs(leftBytes) > 0) throw new Error('its size differs from content-length')
    this.isWaitingForCaller = false
    outgoing.end()
  }

  #receive(outgoing: ClientRequest, message: IncomingMessage): void {
    const listener = this.#listener
    if (listener === undefined) return
    this.isSent = true
    this.#context.agent.onResponse(message)
    // Such a server leaves no safe time for another request.
    if (/timeout=[01]\b/.test(String(message.headers['keep-alive'])))
      outgoing.shouldKeepAlive = false
    const { target, isRedirected, signal } = this.#request
    const url = `${this.#context.tls ? 'https' : 'http'}://${this.#host}${target}`
    let response: Response
    try {
      this.#body = new ResponseBody(this.#context, outgoing, message)
      response = webResponse(message, this.#body.open(signal), url, isRedirected)
    } catch (cause) {
      this.#fail(cause)
      return
    }
    const isShort = Number(message.headers['content-length']) <= readAheadBytes
    const holdMs = isShort && response.ok && response.body !== null ? listener.holdMs() : 0
    if (holdMs < 1) this.#respond(response)
    else this.#body.hold(holdMs, (cause) => (cause ? this.#fail(cause) : this.#respond(response)))
  }

  #respond(response: Response): void {
    const listener = this.#listener
    this.#listener = undefined
    if (listener !== undefined) this.#body?.reportTo(listener.responded(response))
  }
}

const probeByte = new Uint8Array(1)

/**
 * Asks the kernel about an idle connection, because a busy event loop learns of a close milliseconds late. A healthy one has
 * nothing to read. Only Node on Unix has a non-blocking descriptor for this.
 */
function hasClosed(socket: Socket): boolean {
  const fd = (socket as { _handle?: { fd?: number } })._handle?.fd ?? -1
  if (fd < 0 || process.versions.bun || process.versions.deno) return false
  try {
    readSync(fd, probeByte, 0, 1, null)
    return true
  } catch (error) {
    return /^(?:ECONNRESET|EPIPE|ETIMEDOUT)$/.test((error as NodeJS.ErrnoException).code ?? '')
  }
}
