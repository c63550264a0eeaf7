/**
 * A response body as a web stream, with backpressure. A short body is read ahead, which frees its connection. While nobody
 * waits for a longer one, it keeps neither its stream nor the process alive, and is closed when the stream is collected.
 *
 * Callers often drop a response without reading it, and its connection must not leak. So a body has three stages:
 *
 * 1. After `open`, it holds the stream's controller strongly. Most bodies end here, within the turn of their headers.
 * 2. `#watch` takes over a body that is still open. It starts the idle timer, and keeps only weak references, except while a
 *    reader waits: nothing else may then refer to that reader.
 * 3. `#end` runs once, whatever the cause, and frees or destroys the connection.
 */
import type { ClientRequest, IncomingMessage } from 'node:http'
import type { Readable } from 'node:stream'
import type { ReadableByteStreamController } from 'node:stream/web'
import { errorMessage } from '../../../../errors/describe-error.ts'
import { DeadlineExceededError, OutcomeUnknownError } from '../../../../errors/errors.ts'
import { afterPossibleEffect } from '../../../../errors/inner-outcome.ts'
import type { BodyListener } from '../../../http/client.ts'
import type { ResponseReader } from '../../../http/exchange.ts'
import { isTimeout, onAbort } from '../../../lifecycle/shared-signal.ts'
import { decompress } from '../forwarded-request.ts'
import { decodedBody } from './web-response.ts'

export interface BodyContext {
  readonly idleMs: number
  /** Those that did not arrive together with their headers, until they end. */
  readonly bodies: Set<ResponseBody>
  onDrained?: () => void
}

export const readAheadBytes = 65_536
const withoutBody: ReadonlySet<number | undefined> = new Set([204, 205, 304])
const collected = new FinalizationRegistry<ResponseBody>((body) => body.abort(undefined))

export class ResponseBody {
  readonly #context: BodyContext
  readonly #outgoing: ClientRequest
  readonly #message: IncomingMessage
  /** The message, or its decompressed form. */
  #source: Readable
  /** Set at first, and then only while a reader waits. */
  #strongController: ReadableByteStreamController | undefined
  #weakController: WeakRef<ReadableByteStreamController> | undefined
  #weakStream: WeakRef<ReadableStream> | undefined
  /** A reader waits for the next chunk. Only then is a silence the server's fault. */
  #isAwaited = false
  #awaitedSinceMs = 0
  #isOver = false
  #hasBytes = false
  #idle: NodeJS.Timeout | undefined
  #listener: BodyListener | undefined
  /** Sees the bytes on their way, for the listener. */
  #reader: ResponseReader | undefined
  #unsubscribe: (() => void) | undefined
  /** Set while the client withholds the response from its caller, so that a short body that fails can still fail the request. */
  #hold: { readonly ms: number; done(failure?: Error): void; timer?: NodeJS.Timeout } | undefined

  constructor(context: BodyContext, outgoing: ClientRequest, message: IncomingMessage) {
    this.#context = context
    this.#outgoing = outgoing
    this.#message = message
    this.#source = message
  }

  get isBeingRead(): boolean {
    return this.#weakStream?.deref()?.locked === true
  }

  get #controller(): ReadableByteStreamController | undefined {
    return this.#strongController ?? this.#weakController?.deref()
  }

  open(signal: AbortSignal | undefined): ReadableStream | null {
    const isEmpty = this.#outgoing.method === 'HEAD' || withoutBody.has(this.#message.statusCode)
    if (!isEmpty) this.#source = decodedBody(this.#message)
    this.#source.on('data', (chunk: Buffer) => this.#push(chunk)).on('end', () => this.#complete())
    this.#source.on('error', (cause) => {
      const message = `the response from ${this.#outgoing.host} was cut off: ${errorMessage(cause)}`
      this.#fail(new OutcomeUnknownError(message, { cause }))
    })
    if (isEmpty) return null
    this.#unsubscribe = signal && onAbort(signal, () => this.#onAbort(signal))
    const stream = new ReadableStream({
      type: 'bytes',
      start: (controller) => {
        this.#strongController = controller
      },
      pull: () => {
        this.#awaitedSinceMs = performance.now()
        this.#setAwaited(true)
        this.#source.resume()
      },
      cancel: () => this.#end(),
    })
    // As an argument, because the listeners above would share a captured variable and keep the stream alive.
    setImmediate((opened) => this.#watch(opened), stream)
    return stream
  }

  /** Calls `done` when the body has ended, or after `ms`. */
  hold(ms: number, done: (failure?: Error) => void): void {
    this.#hold = { ms, done }
  }

  #endHold(failure?: Error): void {
    const hold = this.#hold
    this.#hold = undefined
    clearTimeout(hold?.timer)
    hold?.done(failure)
  }

  reportTo(listener: BodyListener | undefined): void {
    const { statusCode = 0, headers } = this.#message
    this.#listener = listener
    this.#reader = listener?.inspect?.(statusCode, headers, decompress)
    if (this.#isOver) listener?.ended()
  }

  /** Ends the body without blaming the server, unless there is a `failure`. */
  abort(reason: unknown, failure?: Error): void {
    if (!this.#isOver) this.#controller?.error(afterPossibleEffect(reason))
    this.#end(failure)
  }

  /** A timeout is the ordinary end of an endless stream. */
  #onAbort(signal: AbortSignal): void {
    const mayBeEndless = this.#hasBytes && this.#message.headers['content-length'] === undefined
    const isLate = this.#isAwaited && !mayBeEndless && isTimeout(signal)
    if (this.#isAwaited && !isLate)
      this.#listener?.abandoned?.(performance.now() - this.#awaitedSinceMs, isTimeout(signal))
    this.abort(signal.reason, isLate ? new Error('the response did not end in time') : undefined)
  }

  #fail(error: Error): void {
    if (!this.#isOver) this.#controller?.error(error)
    this.#end(error)
  }

  #watch(stream: ReadableStream): void {
    if (this.#isOver || this.#strongController === undefined) return
    if (this.#hold) this.#hold.timer = setTimeout(() => this.#endHold(), this.#hold.ms)
    this.#weakController = new WeakRef(this.#strongController)
    this.#weakStream = new WeakRef(stream)
    collected.register(this.#strongController, this, this)
    this.#context.bodies.add(this)
    this.#idle = setTimeout(() => this.#onIdle(), this.#context.idleMs).unref()
    this.#setAwaited(this.#isAwaited)
  }

  #onIdle(): void {
    const message = `no byte of the response from ${this.#outgoing.host} moved for ${this.#context.idleMs} ms (idleMs)`
    const error = new DeadlineExceededError('unknown', message)
    if (this.#isAwaited) this.#fail(error)
    else this.abort(error)
  }

  #setAwaited(isAwaited: boolean): void {
    this.#isAwaited = isAwaited
    if (this.#idle === undefined || this.#isOver) return
    this.#idle.refresh()
    this.#strongController = isAwaited ? this.#controller : undefined
    // The connection of a complete message may serve another request by now.
    if (!this.#message.complete) this.#message.socket?.[isAwaited ? 'ref' : 'unref']()
  }

  #push(chunk: Buffer): void {
    const controller = this.#controller
    if (this.#isOver || chunk.length === 0) return
    this.#hasBytes = true
    this.#reader?.read(chunk)
    this.#setAwaited(false)
    // A byte stream takes over the memory, which Node's buffers share.
    controller?.enqueue(new Uint8Array(chunk))
    // The stream has no buffer of its own, so `desiredSize` is the negative of the unread bytes.
    if ((controller?.desiredSize ?? 0) >= -readAheadBytes) return
    this.#source.pause()
    // A short body can be decoded to a long one.
    this.#endHold()
  }

  #complete(): void {
    if (this.#isOver) return
    const controller = this.#controller
    this.#reader?.end(this.#message.trailers)
    this.#end()
    try {
      controller?.close()
      controller?.byobRequest?.respond(0)
    } catch {
      // The body ended within an element of the reader's own buffer, and that reader has the error.
    }
  }

  #end(failure?: Error): void {
    if (this.#isOver) return
    this.#isOver = true
    this.#strongController = undefined
    this.#unsubscribe?.()
    // A connection can be reused only if both the request and the response have ended.
    if (!this.#outgoing.writableFinished || !this.#message.readableEnded) this.#outgoing.destroy()
    if (this.#source !== this.#message) this.#source.destroy()
    this.#listener?.ended(failure)
    this.#endHold(failure)
    if (!this.#context.bodies.delete(this)) return
    clearTimeout(this.#idle)
    collected.unregister(this)
    if (this.#context.bodies.size === 0) this.#context.onDrained?.()
  }
}
