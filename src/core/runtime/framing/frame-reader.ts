/**
 * Reads length-prefixed frames from a byte stream. A frame is a header, which starts with the body's length, followed by the
 * body. The peer may be hostile, so the length is checked before any of the body is buffered, and the buffer grows with the
 * bytes received.
 */

export interface FrameReaderOptions {
  /** The width of the big-endian length. */
  readonly lengthBytes: 2 | 4
  /** The size of the whole header. Default: `lengthBytes`. */
  readonly headBytes?: number
  /** Called for each frame, because the limit may grow once the peer is known. */
  bodyBytesMax(): number
  /**
   * `body` may be a view of the pushed bytes, which belong to the reader from then on. The header is in `head` at `headAt`,
   * and is valid only during this call.
   */
  accept(body: Uint8Array, head: Uint8Array, headAt: number): void
  /** Creates the fatal error for an oversized frame. */
  tooLong(length: number, max: number): Error
}

export interface FrameReader {
  /** @throws the error from `tooLong` or `accept`. Do not push again after that. */
  push(bytes: Uint8Array): void
}

/** The most that is allocated for a body before any of it has arrived. */
const initialBufferBytes = 1_048_576

export function frameReader(options: FrameReaderOptions): FrameReader {
  const { lengthBytes, headBytes = lengthBytes } = options
  const head = new Uint8Array(headBytes)
  let headFilled = 0
  /** The buffer of the current body. It is `undefined` while the header is being read. */
  let body: Uint8Array | undefined
  let bodyLength = 0
  let bodyFilled = 0

  function readLength(bytes: Uint8Array, offset: number): number {
    let length = 0
    for (let index = 0; index < lengthBytes; index++) {
      length = length * 256 + (bytes[offset + index] ?? 0)
    }
    const max = options.bodyBytesMax()
    if (length > max) throw options.tooLong(length, max)
    return length
  }

  /** @returns the number of bytes consumed. */
  function fillHead(bytes: Uint8Array, offset: number): number {
    const taken = Math.min(headBytes - headFilled, bytes.length - offset)
    head.set(bytes.subarray(offset, offset + taken), headFilled)
    headFilled += taken
    if (headFilled === headBytes) {
      bodyLength = readLength(head, 0)
      body = new Uint8Array(Math.min(bodyLength, initialBufferBytes))
      bodyFilled = 0
    }
    return taken
  }

  /** @returns the number of bytes consumed. */
  function fillBody(partial: Uint8Array, bytes: Uint8Array, offset: number): number {
    const taken = Math.min(bodyLength - bodyFilled, bytes.length - offset)
    const buffer = growBuffer(partial, bodyFilled + taken, bodyLength)
    buffer.set(bytes.subarray(offset, offset + taken), bodyFilled)
    body = buffer
    bodyFilled += taken
    return taken
  }

  return {
    push(bytes) {
      let offset = 0
      while (offset < bytes.length) {
        if (headFilled === 0 && bytes.length - offset >= headBytes) {
          // The common case: the whole frame is here, and no byte of it is copied.
          const bodyAt = offset + headBytes
          const end = bodyAt + readLength(bytes, offset)
          if (end <= bytes.length) {
            const headAt = offset
            offset = end
            options.accept(bytes.subarray(bodyAt, end), bytes, headAt)
            continue
          }
        }
        offset += body === undefined ? fillHead(bytes, offset) : fillBody(body, bytes, offset)
        if (body !== undefined && bodyFilled === bodyLength) {
          const whole = body
          body = undefined
          headFilled = 0
          options.accept(whole, head, 0)
        }
      }
    },
  }
}

/** Doubles the buffer, up to the body's length, so that each byte is copied once or twice on average. */
function growBuffer(partial: Uint8Array, needed: number, bodyLength: number): Uint8Array {
  if (needed <= partial.length) return partial
  const larger = new Uint8Array(Math.min(bodyLength, Math.max(needed, 2 * partial.length)))
  larger.set(partial)
  return larger
}
