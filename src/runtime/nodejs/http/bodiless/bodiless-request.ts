/**
 * A request without a body that is forwarded over HTTP/1.1. It is one write, so it needs no `ClientRequest`, whose streams
 * and listeners are the largest cost of a short exchange. It shares its connections with `Http1Request`.
 */
import { AsyncResource } from 'node:async_hooks'
import { validateHeaderName, validateHeaderValue } from 'node:http'
import type { Socket } from 'node:net'
import type { ForwardRequest } from '../../../http/exchange.ts'
import type { ConnectionPool } from '../connection-pool.ts'
import { type Downstream, ForwardedRequest, type ResponseBody } from '../forwarded-request.ts'
import { withFraming } from '../http1-request.ts'
import { type ParsedResponse, type ParserLibrary, ResponseParser } from './response-parser.ts'

interface Connection {
  readonly socket: Socket
  readonly parser: ResponseParser
  /** Absent while the connection is idle, or serves an `Http1Request`. */
  request: BodilessRequest | undefined
}

const connections = new WeakMap<Socket, Connection>()

function connectionOf(socket: Socket, library: ParserLibrary): Connection {
  const known = connections.get(socket)
  if (known !== undefined) return known
  const connection: Connection = { socket, parser: new ResponseParser(library), request: undefined }
  connections.set(socket, connection)
  socket.on('data', (chunk: Buffer) => connection.request?.read(chunk))
  socket.on('end', () => connection.request?.read(undefined))
  socket.on('error', (cause) => connection.request?.broken(cause))
  socket.on('close', () => {
    connection.request?.broken(undefined)
    connection.parser.close()
  })
  return connection
}

const closedError = (): Error => new Error('the endpoint closed the connection')

export class BodilessRequest extends ForwardedRequest implements ResponseBody {
  /** The events of a pooled socket have the async context of the request that opened it. */
  readonly #context = new AsyncResource('holdfast.forward')
  #connection: Connection | undefined
  #response: ParsedResponse | undefined
  #pass: ((chunk: Buffer) => void) | undefined
  #isReusable = false

  constructor(
    downstream: Downstream,
    asked: ForwardRequest,
    pool: ConnectionPool,
    library: ParserLibrary,
  ) {
    super(downstream, asked)
    try {
      this.#begin(pool, library)
    } catch (cause) {
      // The registry has an address that is none.
      process.nextTick(() => this.end('failed', cause))
    }
  }

  #begin(pool: ConnectionPool, library: ParserLibrary): void {
    const { request, target } = this.downstream
    const headers = withFraming(this.requestHeaders(), this.downstream)
    let head = `${request.method} ${target} HTTP/1.1\r\n`
    for (let at = 0; at < headers.length; at += 2) {
      const [name, value] = [headers[at] as string, headers[at + 1] as string]
      validateHeaderName(name)
      validateHeaderValue(name, value)
      head += `${name}: ${value}\r\n`
    }
    const idle = pool.takeIdle(this.asked.address)
    const connection = connectionOf(idle ?? pool.connect(this.asked.address), library)
    this.#connection = connection
    this.#response = connection.parser.expect(request.method === 'HEAD')
    connection.request = this
    const send = (): void => {
      if (this.isOver) return
      this.isSent = true
      connection.socket.write(`${head}Connection: keep-alive\r\n\r\n`, 'latin1')
    }
    if (idle === undefined) connection.socket.once(pool.connectEvent, send)
    else send()
  }

  protected release(): void {
    const connection = this.#connection
    if (connection === undefined) return
    const { socket } = connection
    this.#connection = undefined
    connection.request = undefined
    // Bytes that wait in a paused socket would become the next response.
    if (this.#isReusable && socket.readableLength === 0) socket.resume().emit('free')
    else socket.destroy()
  }

  /** @param chunk `undefined`: the endpoint has closed its side. */
  read(chunk: Buffer | undefined): void {
    this.#context.runInAsyncScope(this.#read, this, chunk)
  }

  broken(cause: Error | undefined): void {
    this.#context.runInAsyncScope(this.end, this, 'failed', cause ?? closedError())
  }

  #read(chunk: Buffer | undefined): void {
    const response = this.#response as ParsedResponse
    const hadHead = response.head !== undefined
    const fault = this.#connection?.parser.parse(chunk)
    if (!response.isComplete && (fault !== undefined || chunk === undefined)) {
      this.end('failed', chunk === undefined ? closedError() : fault)
      return
    }
    if (!hadHead && response.head !== undefined) this.receive(response.head, this)
    for (const part of response.chunks.splice(0)) this.#pass?.(part)
    if (!response.isComplete || this.isOver) return
    this.#isReusable = response.keepsAlive
    this.complete(response.trailers)
  }

  on(_event: 'data', pass: (chunk: Buffer) => void): void {
    this.#pass = pass
  }

  pause(): void {
    this.#connection?.socket.pause()
  }

  resume(): void {
    this.#connection?.socket.resume()
  }
}
