/**
 * The format of the frames between a client and a server: four bytes of length and that much
 * JSON, with 64-bit integers (see `marked-json.ts`). Every frame says which version of this format
 * it is. Written by `frame-writer.ts`, read here.
 */
import { LimitExceededError } from '../../../core/errors/errors.ts'
import { type FrameReader, frameReader } from '../../../core/runtime/framing/frame-reader.ts'
import { parseMarkedJson } from './marked-json.ts'

export const linkVersion: number = 1

/** The server answers this immediately, so that subscribers can detect a dead connection. */
export const pingMethod: string = 'ping'

/** Large enough for the largest batch that any port allows. */
export const frameBytesMax: number = 268_435_456

const decoder = new TextDecoder()

/** Its `push` throws if the other side does not speak this format. */
export function messageReader(
  onMessage: (message: Readonly<Record<string, unknown>>) => void,
  bytesMax: number = frameBytesMax,
): FrameReader {
  return frameReader({
    lengthBytes: 4,
    bodyBytesMax: () => bytesMax,
    accept: (body) => onMessage(parseMessage(body)),
    tooLong: (length) => new LimitExceededError(`a frame of ${length} bytes`),
  })
}

function parseMessage(bytes: Uint8Array): Readonly<Record<string, unknown>> {
  const message = parseMarkedJson(decoder.decode(bytes))
  if (typeof message !== 'object' || message === null || !('v' in message)) {
    throw new TypeError('a frame without a version')
  }
  if (message.v !== linkVersion) throw new TypeError(`a frame of version ${String(message.v)}`)
  return message as unknown as Readonly<Record<string, unknown>>
}
