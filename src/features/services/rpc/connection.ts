/**
 * One connection between two RPC peers, the same on both sides. It handles the handshake (`hello`), whole messages, flow
 * control of large messages, and keepalive pings. It knows nothing of calls, which belong to the client and server sessions.
 */
import {
  type HoldfastError,
  isHoldfastError,
  UnavailableError,
} from '../../../core/errors/errors.ts'
import type { ByteStream } from '../../../core/runtime/network.ts'
import type { Runtime } from '../../../core/runtime/runtime.ts'
import { frameReader } from './framing/frame-reader.ts'
import { type FrameWriter, frameWriter, type OutgoingMessage } from './framing/frame-writer.ts'
import { messageReassembly } from './framing/message-reassembly.ts'
import {
  chunkBytes,
  decodeHello,
  encodeHello,
  frameKind,
  type Hello,
  helloBytesMax,
  moreFlag,
  noBytes,
  windowBytes,
} from './framing/wire-format.ts'
import { RpcProtocolError } from './rpc-error.ts'

export interface ConnectionOptions {
  readonly codec: string
  /** What this side calls itself. */
  readonly name: string
  /** What a server announces. */
  readonly namespace?: string | undefined
  /** A client rejects a server that announces another namespace, or none. */
  readonly peerNamespace?: string | undefined
  readonly messageBytesMax: number
  /** How long the hello of the other side may take. */
  readonly handshakeMs: number
  readonly keepalive: Keepalive
}

export interface Keepalive {
  /** A ping is sent after this long without a frame. 100 to 3_600_000. */
  readonly intervalMs: number
  /** The connection is closed if no frame follows a ping within this time. 100 to 3_600_000. */
  readonly timeoutMs: number
}

export interface ConnectionEvents {
  /** Called once, when the handshake is complete and messages may be sent. */
  onOpen(peer: Hello): void
  onMessage(kind: number, id: number, body: Uint8Array): void
  /** A frame of a call's streams, or of its confirmation. */
  onStreamFrame(kind: number, id: number, body: Uint8Array): void
  onCancel(id: number): void
  onGoAway(lastId: number): void
  /** Called once, whichever side closed the connection. No other event follows. */
  onClose(error: HoldfastError): void
}

export interface RpcConnection {
  readonly remote: string
  /** Never throws. After the connection has closed, messages are dropped and stay in the state `waiting`. */
  send(kind: number, id: number, body: Uint8Array): OutgoingMessage
  withdraw(message: OutgoingMessage): boolean
  readonly waitingBytes: number
  readonly streamBytes: number
  /** The number of partly received messages. */
  readonly assembling: number
  /** Sends what waits, then ends. */
  finish(): void
  close(error: HoldfastError): void
}

/** A large message must grow by a chunk in this time, or its sender could hold our memory for ever. */
const progressEveryMs = 30_000

/** What a process calls itself towards its peers: short enough for a hello, 255 bytes. */
export function selfName({ identity }: Runtime): string {
  return `${identity.machine.slice(0, 40)}/${identity.process.slice(0, 40)}`
}

function requirePeer({ codec, namespace }: Hello, options: ConnectionOptions): void {
  if (codec !== options.codec) {
    throw new RpcProtocolError(`the peers use different codecs: ${codec}, ${options.codec}`)
  }
  const { peerNamespace } = options
  if (peerNamespace === undefined || namespace === peerNamespace) return
  const owner = namespace === undefined ? 'another server' : `the namespace "${namespace}"`
  throw new UnavailableError(`the address now belongs to ${owner}; expected "${peerNamespace}"`)
}

export function rpcConnection(
  runtime: Runtime,
  stream: ByteStream,
  options: ConnectionOptions,
  events: ConnectionEvents,
): RpcConnection {
  const { clock, timers } = runtime
  const messages = messageReassembly(options.messageBytesMax)
  /** Set by the handshake. */
  let peer: Hello | undefined
  let isClosed = false
  /** When the last bytes arrived. */
  let receivedMs = clock.monotonicMs()
  /** Only complete frames count, so single bytes cannot keep a connection alive. */
  let lastFrameMs = receivedMs
  /** When large messages were last checked for progress. */
  let progressSeenMs = receivedMs
  let pingedMs: number | undefined
  /** The last pong, which may still be waiting in the writer. */
  let pong: OutgoingMessage | undefined
  /** Bytes of large messages taken since the last window frame. Never above `windowBytes`. */
  let unackedBytes = 0
  // The real credit comes with the hello; until then nothing large can leave.
  const writer: FrameWriter = frameWriter(stream, 0)
  const handshake = timers.schedule(options.handshakeMs, () => {
    if (peer === undefined)
      close(new UnavailableError(`${stream.remote} did not complete the handshake in time`))
  })
  let keepaliveTimer = timers.schedule(options.keepalive.intervalMs, checkKeepalive, {
    background: true,
  })

  function close(error: HoldfastError): void {
    if (isClosed) return
    isClosed = true
    handshake.cancel()
    keepaliveTimer.cancel()
    writer.stop()
    stream.destroy()
    events.onClose(error)
  }

  /** Checks the clock, because a busy event loop delays timers. */
  function checkKeepalive(): void {
    if (isClosed) return
    const { intervalMs, timeoutMs } = options.keepalive
    const nowMs = clock.monotonicMs()
    // Any frame answers a ping.
    const unansweredMs = pingedMs !== undefined && lastFrameMs < pingedMs ? pingedMs : undefined
    if (unansweredMs !== undefined && nowMs - unansweredMs >= timeoutMs) {
      close(new UnavailableError(`${stream.remote} has not answered for ${timeoutMs} ms`))
      return
    }
    if (nowMs - progressSeenMs >= progressEveryMs) {
      progressSeenMs = nowMs
      if (messages.stalled()) {
        close(new RpcProtocolError(`a message grew by less than a chunk in ${progressEveryMs} ms`))
        return
      }
    }
    let nextMs = lastFrameMs + intervalMs - nowMs
    if (nextMs <= 0) {
      pingedMs = unansweredMs ?? nowMs
      if (unansweredMs === undefined) writer.send(frameKind.ping, 0, noBytes)
      nextMs = pingedMs + timeoutMs - nowMs
    }
    keepaliveTimer = timers.schedule(Math.max(1, nextMs), checkKeepalive, { background: true })
  }

  function accept(kind: number, flags: number, id: number, body: Uint8Array): void {
    if (isClosed) return
    lastFrameMs = receivedMs
    if (peer === undefined) {
      acceptHello(kind, body)
      return
    }
    switch (kind) {
      case frameKind.request:
      case frameKind.response:
      case frameKind.error:
      case frameKind.continuation:
        takeMessage(kind, flags, id, body)
        break
      case frameKind.open:
      case frameKind.item:
      case frameKind.itemPart:
      case frameKind.end:
      case frameKind.credit:
      case frameKind.confirm:
        events.onStreamFrame(kind, id, body)
        break
      case frameKind.cancel:
        messages.drop(id)
        events.onCancel(id)
        break
      case frameKind.ping:
        // One unsent pong answers all pings so far.
        if (pong?.state !== 'waiting') pong = writer.send(frameKind.pong, 0, noBytes)
        break
      case frameKind.pong:
        break
      case frameKind.goaway:
        events.onGoAway(id)
        break
      case frameKind.window:
        // In this frame, the field of the id holds a number of bytes.
        writer.credit(Math.min(id, windowBytes))
        break
      default:
        throw new RpcProtocolError(`frame kind ${kind} is unknown`)
    }
  }

  function acceptHello(kind: number, body: Uint8Array): void {
    if (kind !== frameKind.hello) throw new RpcProtocolError('the first frame is not a handshake')
    const hello = decodeHello(body)
    requirePeer(hello, options)
    peer = hello
    handshake.cancel()
    writer.credit(Math.min(hello.windowBytes, windowBytes))
    events.onOpen(hello)
  }

  function takeMessage(kind: number, flags: number, id: number, body: Uint8Array): void {
    if (kind === frameKind.continuation || (flags & moreFlag) !== 0) {
      unackedBytes += body.length
      if (unackedBytes > windowBytes)
        throw new RpcProtocolError('a large message overran its window')
      if (unackedBytes >= windowBytes / 2) {
        writer.send(frameKind.window, unackedBytes, noBytes)
        unackedBytes = 0
      }
      // The rest of a message that was cancelled may still be under way.
      if (kind === frameKind.continuation && !messages.has(id)) return
    }
    const message = messages.take(kind, flags, id, body)
    if (message !== undefined) events.onMessage(message.kind, id, message.body)
  }

  const reader = frameReader({
    bodyBytesMax: () => (peer === undefined ? helloBytesMax : chunkBytes * 4),
    accept,
  })

  stream.receive({
    data(bytes) {
      if (isClosed) return
      receivedMs = clock.monotonicMs()
      try {
        reader.push(bytes)
      } catch (error) {
        if (!isHoldfastError(error)) throw error
        close(error)
      }
    },
    ended() {
      close(new UnavailableError(`${stream.remote} ended the connection`))
    },
    failed(cause) {
      close(new UnavailableError(`the connection to ${stream.remote} broke`, { cause }))
    },
  })
  writer.send(
    frameKind.hello,
    0,
    encodeHello({
      frameBytesMax: chunkBytes * 4,
      messageBytesMax: options.messageBytesMax,
      windowBytes,
      codec: options.codec,
      name: options.name,
      namespace: options.namespace,
    }),
  )

  return {
    remote: stream.remote,
    send: (kind, id, body) => writer.send(kind, id, body),
    withdraw: (message) => writer.withdraw(message),
    get waitingBytes() {
      return writer.waitingBytes
    },
    get streamBytes() {
      return writer.streamBytes
    },
    get assembling() {
      return messages.size
    },
    finish() {
      writer.end()
    },
    close,
  }
}
