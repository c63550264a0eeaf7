/**
 * Frames on an untrusted stream. Each has a kind and a body of bounded size. Malformed input closes the channel.
 */
import { errorMessage } from '../../../../errors/describe-error.ts'
import { isHoldfastError } from '../../../../errors/errors.ts'
import { frameReader } from '../../../../runtime/framing/frame-reader.ts'
import type { ByteStream } from '../../../../runtime/network.ts'
import { PeerError } from './peer-error.ts'

export interface ChannelEvents {
  /** `body` is the receiver's to keep. May throw: that ends the channel. */
  frame(kind: number, body: Uint8Array): void
  /** Called once. The error is `undefined` if the peer closed the channel cleanly. */
  closed(error: Error | undefined): void
}

export interface Channel {
  readonly remote: string
  readonly over: boolean
  /** @returns `false` if the buffer is full. Wait for `drained` before sending more. */
  send(kind: number, body: Uint8Array): boolean
  drained(): Promise<void>
  pause(paused: boolean): void
  /** Replaces the listener. */
  listen(events: ChannelEvents): void
  /** Sets the limit of a frame's body, which is raised after the handshake. */
  allow(bodyBytesMax: number): void
  /** Flushes and closes cleanly. */
  end(): void
  close(error: Error): void
}

const headerBytes = 5

export function channel(stream: ByteStream, bodyBytesMax: number, events: ChannelEvents): Channel {
  let listener = events
  let bytesMax = bodyBytesMax
  let isClosed = false

  function finish(error: Error | undefined): void {
    if (isClosed) return
    isClosed = true
    listener.closed(error)
  }
  function close(error: Error): void {
    stream.destroy()
    finish(error)
  }
  const reader = frameReader({
    lengthBytes: 4,
    bodyBytesMax: () => bytesMax + 1,
    tooLong: (length, max) => new PeerError('malformed', `a frame of ${length} bytes, over ${max}`),
    accept(body) {
      if (!isClosed) listener.frame(body[0] ?? 0, body.subarray(1))
    },
  })
  stream.receive({
    data(bytes) {
      if (isClosed) return
      try {
        reader.push(bytes)
      } catch (error) {
        close(toPeerError(stream.remote, error))
      }
    },
    ended: () => finish(undefined),
    failed: finish,
  })
  return {
    remote: stream.remote,
    get over() {
      return isClosed
    },
    send(kind, body) {
      if (isClosed) return true
      const frame = new Uint8Array(headerBytes + body.length)
      new DataView(frame.buffer).setUint32(0, body.length + 1)
      frame[4] = kind
      frame.set(body, headerBytes)
      return stream.write(frame)
    },
    drained: () => stream.drained(),
    pause: (paused) => stream.pause(paused),
    listen(next) {
      listener = next
    },
    allow(next) {
      bytesMax = next
    },
    end() {
      isClosed = true
      stream.end()
    },
    close,
  }
}

function toPeerError(remote: string, error: unknown): Error {
  if (error instanceof PeerError) return error
  if (!isHoldfastError(error)) throw error
  return new PeerError('malformed', `${remote}: ${errorMessage(error)}`, error)
}
