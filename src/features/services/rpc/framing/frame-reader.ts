/**
 * Reads RPC frames, as `wire-format.ts` defines them, with the runtime's frame reader.
 */
import {
  frameReader as anyFrameReader,
  type FrameReader,
} from '../../../../core/runtime/framing/frame-reader.ts'
import { RpcProtocolError } from '../rpc-error.ts'
import { frameHeadBytes, readU32 } from './wire-format.ts'

export interface FrameReaderOptions {
  /** Asked for each frame, because the limit grows after the hello. */
  bodyBytesMax(): number
  /** `body` may be a view of the pushed bytes: copy what must outlive this call cheaply. */
  accept(kind: number, flags: number, id: number, body: Uint8Array): void
}

/** The letters `HTTP`, read as a length. */
const httpResponse = 0x48545450

/** Its `push` throws `RpcProtocolError` if a frame is too long. */
export function frameReader({ bodyBytesMax, accept }: FrameReaderOptions): FrameReader {
  return anyFrameReader({
    lengthBytes: 4,
    headBytes: frameHeadBytes,
    bodyBytesMax,
    accept: (body, head, at) =>
      accept(head[at + 4] ?? 0, head[at + 5] ?? 0, readU32(head, at + 6), body),
    tooLong: (length, max) =>
      new RpcProtocolError(
        length === httpResponse
          ? 'the server speaks HTTP, not the RPC protocol of serve(); call it with upstream() instead of client()'
          : `a frame of ${length} bytes is over the limit of ${max}`,
      ),
  })
}
