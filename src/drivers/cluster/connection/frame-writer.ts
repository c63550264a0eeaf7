/**
 * Batches the frames of one tick into one write. A system call, a buffer and a TLS record for each response would dominate the
 * cost.
 */
import { LimitExceededError } from '../../../core/errors/errors.ts'
import type { ByteStream } from '../../../core/runtime/network.ts'
import { frameBytesMax, linkVersion } from './frame-format.ts'
import { toMarkedJson } from './marked-json.ts'

export interface FrameWriter {
  /**
   * Queues a message for the next flush.
   * @throws {LimitExceededError} The message is too large. No part of it is sent.
   */
  send(message: object): void
  /** Queues `{ id, answer }` without parsing an answer that is already JSON. */
  sendReply(id: number, json: Uint8Array): void
}

const encoder = new TextEncoder()
const headerBytes = 4
const bufferBytesMin = 1_024
/** Above this size, the writer reserves the exact size instead of an estimate. */
const guessBytesMax = 65_536
/** A batch of this size is written at once, so that the sender sees the backpressure. */
const batchBytesMax = 1_048_576

/** @param onFlush Receives the number of bytes written, and whether the stream accepts more. */
export function frameWriter(
  stream: ByteStream,
  onFlush: (bytes: number, hasCapacity: boolean) => void = () => {},
): FrameWriter {
  let buffer = new Uint8Array(bufferBytesMin)
  let size = 0
  /** Where the frame that is being written begins. */
  let start = 0

  function reserve(bytes: number): void {
    if (size + bytes <= buffer.length) return
    const larger = new Uint8Array(Math.max(size + bytes, 2 * buffer.length))
    larger.set(buffer.subarray(0, size))
    buffer = larger
  }

  function begin(): void {
    start = size
    reserve(headerBytes)
    size += headerBytes
  }

  function bytes(value: Uint8Array): void {
    reserve(value.length)
    buffer.set(value, size)
    size += value.length
  }

  function writeText(value: string): void {
    // A UTF-16 unit takes up to three bytes.
    const bytesMax = 3 * value.length
    if (bytesMax > guessBytesMax) {
      bytes(encoder.encode(value))
      return
    }
    reserve(bytesMax)
    size += encoder.encodeInto(value, buffer.subarray(size)).written
  }

  function finish(): void {
    const length = size - start - headerBytes
    if (length > frameBytesMax) {
      size = start
      throw new LimitExceededError(`a frame of ${length} bytes; expected at most ${frameBytesMax}`)
    }
    new DataView(buffer.buffer).setUint32(start, length)
    if (size >= batchBytesMax) flush()
    else if (start === 0) queueMicrotask(flush)
  }

  function flush(): void {
    if (size === 0) return
    const batch = buffer.subarray(0, size)
    // The next one is likely to be as long.
    const guess = Math.min(guessBytesMax, size + (size >> 2))
    buffer = new Uint8Array(Math.max(bufferBytesMin, guess))
    size = 0
    onFlush(batch.length, stream.write(batch))
  }

  return {
    send(message) {
      const json = toMarkedJson({ v: linkVersion, ...message })
      begin()
      writeText(json)
      finish()
    },
    sendReply(id, json) {
      begin()
      writeText(`{"v":${linkVersion},"id":${id},"answer":`)
      bytes(json)
      writeText('}')
      finish()
    },
  }
}
