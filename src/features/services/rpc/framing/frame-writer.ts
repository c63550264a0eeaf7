/**
 * Queues outgoing messages, and packs those of one tick into few writes. Small messages go first, but one chunk of a large
 * message follows every 32 KiB of them. Large messages are interleaved, and stop when the peer's window is used up. So a large
 * message delays a small one by at most one window, and neither starves the other. Stream frames have a third queue, which
 * gets the size of one chunk in each round.
 *
 * A message that has not been sent completely can be withdrawn, which makes the caller's outcome `not-applied` instead of
 * `unknown`.
 */
import type { ByteStream } from '../../../../core/runtime/network.ts'
import {
  bulkMax,
  chunkBytes,
  frameHeadBytes,
  frameKind,
  isStreamContent,
  moreFlag,
  noBytes,
  writeHead,
} from './wire-format.ts'

const slabBytes = 65_536
const smallTurnBytes = 32_768
/** This many small messages are sent before the tick ends, so that both peers work in parallel. */
const batchMax = 32

/** A message on its way. Only the writer changes it. */
export interface OutgoingMessage {
  readonly kind: number
  readonly id: number
  readonly body: Uint8Array
  /** `left` means that every byte was written to the stream. Whether it arrived is unknown. */
  state: 'waiting' | 'begun' | 'left' | 'withdrawn'
  /** How many bytes of a large message have been written. */
  at: number
}

export interface FrameWriter {
  send(kind: number, id: number, body: Uint8Array): OutgoingMessage
  /** Not for frames of streams. @returns `true`: the peer will never see the whole message. */
  withdraw(message: OutgoingMessage): boolean
  /** The peer took this many bytes of large messages. */
  credit(bytes: number): void
  /** Hands over everything that may go now, without waiting for the end of the tick. */
  flush(): void
  /** Bytes of messages that wait here. */
  readonly waitingBytes: number
  /** The same for the frames of streams, with their heads. */
  readonly streamBytes: number
  /** Ends the stream once everything has left; messages sent later are dropped. */
  end(): void
  stop(): void
}

export function frameWriter(stream: ByteStream, initialCredit: number): FrameWriter {
  // Sets, because they keep order and forget a withdrawn message at once, body and all.
  let small = new Set<OutgoingMessage>()
  /** Large messages that wait for a place in `bulkBegun`. */
  const bulkWaiting = new Set<OutgoingMessage>()
  /** The large messages that take turns, at most `bulkMax`. A withdrawn one stays until its turn, to send its `cancel`. */
  const bulkBegun: OutgoingMessage[] = []
  let streamed = new Set<OutgoingMessage>()
  let streamBytes = 0
  /** The bytes of large messages that the peer will still accept. */
  let window = initialCredit
  let waitingBytes = 0
  /**
   * Frames are copied into this buffer. Its bytes from `unsentStart` to `unsentEnd` have not been given to the stream
   * yet.
   */
  let slab = new Uint8Array(0)
  let unsentStart = 0
  let unsentEnd = 0
  /** The stream's buffer is full. `flush` runs again when it has drained. */
  let isBlocked = false
  let isScheduled = false
  let isStopped = false
  let isEnding = false

  function schedule(): void {
    if (isScheduled || isBlocked || isStopped) return
    isScheduled = true
    queueMicrotask(flush)
  }

  function flush(): void {
    isScheduled = false
    while (!isBlocked && !isStopped) {
      const smallMoved = writeFrom(small, smallTurnBytes)
      const bulkMoved = !isBlocked && writeBulkChunk()
      const streamMoved = writeFrom(streamed, chunkBytes)
      if (!smallMoved && !bulkMoved && !streamMoved) break
    }
    emit()
    const waiting = small.size + streamed.size + bulkBegun.length + bulkWaiting.size
    if (isEnding && !isStopped && waiting === 0) stream.end()
  }

  /** @returns whether anything was written. */
  function writeFrom(queue: Set<OutgoingMessage>, turnBytes: number): boolean {
    let bytes = 0
    for (const message of queue) {
      if (bytes >= turnBytes || isBlocked) break
      queue.delete(message)
      message.state = 'left'
      if (queue === small) waitingBytes -= message.body.length
      else streamBytes -= frameHeadBytes + message.body.length
      bytes += frameHeadBytes + message.body.length
      writeFrame(message.kind, 0, message.id, message.body)
    }
    if (bytes === 0) return false
    // A long-lived set would keep sent messages alive: see `call-table.ts`.
    if (queue === small && queue.size === 0) small = new Set()
    else if (queue.size === 0) streamed = new Set()
    return true
  }

  /** @returns whether it made progress. */
  function writeBulkChunk(): boolean {
    for (const next of bulkWaiting) {
      if (bulkBegun.length >= bulkMax) break
      bulkWaiting.delete(next)
      bulkBegun.push(next)
    }
    const message = bulkBegun.shift()
    if (message === undefined) return false
    if (message.state === 'withdrawn') {
      // The peer frees the message's slot only when it gets this frame.
      if (message.at > 0) writeFrame(frameKind.cancel, 0, message.id, noBytes)
      return true
    }
    const chunk = message.body.subarray(message.at, message.at + chunkBytes)
    if (chunk.length > window) {
      bulkBegun.unshift(message)
      return false
    }
    const kind = message.at === 0 ? message.kind : frameKind.continuation
    window -= chunk.length
    waitingBytes -= chunk.length
    message.at += chunk.length
    message.state = message.at === message.body.length ? 'left' : 'begun'
    writeFrame(kind, message.state === 'begun' ? moreFlag : 0, message.id, chunk)
    if (message.state === 'begun') bulkBegun.push(message)
    return true
  }

  function writeFrame(kind: number, flags: number, id: number, body: Uint8Array): void {
    const size = frameHeadBytes + body.length
    if (slab.length - unsentEnd < size) {
      emit()
      slab = new Uint8Array(slabBytes)
      unsentStart = 0
      unsentEnd = 0
    }
    writeHead(slab, unsentEnd, { length: body.length, kind, flags, id })
    slab.set(body, unsentEnd + frameHeadBytes)
    unsentEnd += size
  }

  /** Gives the unsent bytes to the stream. The stream may keep them, so that part of the slab is never written again. */
  function emit(): void {
    if (unsentStart === unsentEnd || isStopped) return
    const bytes = slab.subarray(unsentStart, unsentEnd)
    unsentStart = unsentEnd
    if (stream.write(bytes)) return
    isBlocked = true
    void stream.drained().then(() => {
      isBlocked = false
      flush()
    })
  }

  return {
    send(kind, id, body) {
      const message: OutgoingMessage = { kind, id, body, state: 'waiting', at: 0 }
      if (isStopped || isEnding) return message
      if (isStreamContent(kind)) {
        streamBytes += frameHeadBytes + body.length
        streamed.add(message)
      } else {
        waitingBytes += body.length
        if (body.length <= chunkBytes) small.add(message)
        else bulkWaiting.add(message)
      }
      if (small.size >= batchMax) flush()
      else schedule()
      return message
    },
    withdraw(message) {
      if (message.state === 'left') return false
      if (message.state === 'withdrawn') return true
      waitingBytes -= message.body.length - message.at
      message.state = 'withdrawn'
      small.delete(message)
      bulkWaiting.delete(message)
      schedule()
      return true
    },
    credit(bytes) {
      window += bytes
      schedule()
    },
    flush,
    get waitingBytes() {
      return waitingBytes
    },
    get streamBytes() {
      return streamBytes
    },
    end() {
      isEnding = true
      schedule()
    },
    stop() {
      isStopped = true
      small.clear()
      streamed.clear()
      bulkWaiting.clear()
      bulkBegun.length = 0
      waitingBytes = 0
    },
  }
}
