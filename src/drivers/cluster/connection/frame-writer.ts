/**
 * Batches the frames of one tick into one write. A system call, a buffer and a TLS record for each response would dominate the
 * cost.
 */
import { LimitExceededError } from '../../../errors.ts'
import type { ByteStream } from '../../../runtime/network.ts'
import { frameBytesMax, linkVersion } from './frame-format.ts'
import { markedJson } from './marked-json.ts'

export interface FrameWriter {
  /**
   * Queues a message for the next flush.
   * @throws {LimitExceededError} The message is too large. No part of it is sent.
   */
  send(message: object): void
  /** Queues `{ id, answer }` without parsing an answer that is already JSON. */
  sendAnswer(id: number, json: Uint8Array): void
}

const encoder = new TextEncoder()
const headBytes = 4
const pieceBytesMin = 1_024
/** Above this size, the writer reserves the exact size instead of an estimate. */
const guessBytesMax = 65_536

/** @param onFlush Receives the number of bytes written, and whether the stream accepts more. */
export function frameWriter(
  stream: ByteStream,
  wrote: (bytes: number, room: boolean) => void = () => {},
): FrameWriter {
  let piece = new Uint8Array(pieceBytesMin)
  let size = 0
  /** Where the frame that is being written begins. */
  let start = 0

  function reserve(bytes: number): void {
    if (size + bytes <= piece.length) return
    const larger = new Uint8Array(Math.max(size + bytes, 2 * piece.length))
    larger.set(piece.subarray(0, size))
    piece = larger
  }

  function begin(): void {
    start = size
    reserve(headBytes)
    size += headBytes
  }

  function bytes(value: Uint8Array): void {
    reserve(value.length)
    piece.set(value, size)
    size += value.length
  }

  function text(value: string): void {
    // A UTF-16 unit takes up to three bytes.
    const most = 3 * value.length
    if (most > guessBytesMax) {
      bytes(encoder.encode(value))
      return
    }
    reserve(most)
    size += encoder.encodeInto(value, piece.subarray(size)).written
  }

  function finish(): void {
    const length = size - start - headBytes
    if (length > frameBytesMax) {
      size = start
      throw new LimitExceededError(`a frame of ${length} bytes; expected at most ${frameBytesMax}`)
    }
    new DataView(piece.buffer).setUint32(start, length)
    if (start === 0) queueMicrotask(leave)
  }

  function leave(): void {
    const leaving = piece.subarray(0, size)
    // The next one is likely to be as long.
    const guess = Math.min(guessBytesMax, size + (size >> 2))
    piece = new Uint8Array(Math.max(pieceBytesMin, guess))
    size = 0
    wrote(leaving.length, stream.write(leaving))
  }

  return {
    send(message) {
      const json = markedJson({ v: linkVersion, ...message })
      begin()
      text(json)
      finish()
    },
    sendAnswer(id, json) {
      begin()
      text(`{"v":${linkVersion},"id":${id},"answer":`)
      bytes(json)
      text('}')
      finish()
    },
  }
}
