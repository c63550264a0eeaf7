/**
 * A replayable request body: it streams to one endpoint with backpressure, and a short one is kept for the next attempt.
 */
import type { IncomingMessage } from 'node:http'
import type { Writable } from 'node:stream'

/** How much of each request and each response is buffered to allow a retry. */
export const bufferedBytesMax: number = 65_536

export class ReplayableBody {
  readonly #source: IncomingMessage
  readonly #bytesMax: number
  readonly #onFirstRead: () => void
  readonly #buffered: Buffer[] = []
  #sizeBytes = 0
  #keptBytesMax = bufferedBytesMax
  #target: Writable | undefined
  #onTooLarge: (() => void) | undefined
  isComplete = false

  constructor(source: IncomingMessage, bytesMax: number, onFirstRead: () => void) {
    this.#onFirstRead = onFirstRead
    this.#source = source
    this.#bytesMax = bytesMax
  }

  get isReplayable(): boolean {
    return this.#sizeBytes <= this.#keptBytesMax
  }

  keepUpTo(sizeBytes: number): void {
    if (this.isReplayable) this.#keptBytesMax = sizeBytes
  }

  /** Nothing is read before the first call, so a body of any size survives a connection that is refused. */
  sendTo(target: Writable, onTooLarge: () => void): void {
    for (const chunk of this.#buffered) target.write(chunk)
    if (this.isComplete) {
      target.end()
      return
    }
    if (this.#onTooLarge === undefined) {
      this.#onFirstRead()
      this.#source
        .on('data', (chunk: Buffer) => this.#forwardChunk(chunk))
        .on('end', () => this.#end())
    }
    this.#target = target
    this.#onTooLarge = onTooLarge
    this.#source.resume()
  }

  /** Stops reading until there is another target. */
  detach(target: Writable): void {
    if (this.#target !== target) return
    this.#target = undefined
    this.#source.pause()
  }

  #forwardChunk(chunk: Buffer): void {
    this.#sizeBytes += chunk.length
    if (this.isReplayable) this.#buffered.push(chunk)
    else this.#buffered.length = 0
    if (this.#sizeBytes > this.#bytesMax) this.#onTooLarge?.()
    const target = this.#target
    if (target === undefined || target.write(chunk)) return
    this.#source.pause()
    target.once('drain', () => this.#target === target && this.#source.resume())
  }

  #end(): void {
    // HTTP/2 also ends the body of a stream that was reset. A partial body must not look complete.
    if (this.#source.aborted) return
    this.isComplete = true
    this.#target?.end()
    this.#target = undefined
  }
}
