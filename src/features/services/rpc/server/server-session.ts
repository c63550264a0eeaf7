/**
 * The server's side of one connection. It receives requests and sends responses, and abandons the calls of a client that
 * cancels or disconnects.
 */
import {
  CancelledError,
  type HoldfastError,
  UnavailableError,
} from '../../../../core/errors/errors.ts'
import type { ByteStream } from '../../../../core/runtime/network.ts'
import type { Runtime } from '../../../../core/runtime/runtime.ts'
import { CallTable } from '../call-table.ts'
import { type ConnectionOptions, type RpcConnection, rpcConnection } from '../connection.ts'
import { encodeError } from '../error-codec.ts'
import { frameKind, noBytes } from '../framing/wire-format.ts'
import { decodeRequest, streamFlags } from '../request.ts'
import { OverloadedError, RpcProtocolError } from '../rpc-error.ts'
import { streamWindowBytes } from '../streaming/flow-control.ts'
import { itemReader } from '../streaming/item-reader.ts'
import { itemWriter } from '../streaming/item-writer.ts'
import type { ServerCall, ServerSession } from './server-call.ts'

export interface ServerSessionOptions extends ConnectionOptions {
  /** Answers that may wait for a slow reader, in bytes. At twice this the connection is closed. */
  readonly sendBytesMax: number
}

export interface ServerSessionEvents {
  request(call: ServerCall): void
  /** The `reached` of every call. */
  expired(this: ServerCall): void
  /** The caller has gone, so no response is awaited. */
  abandoned(call: ServerCall, reason: HoldfastError): void
  /** Called when all accepted calls have a response. The connection ends once they are sent. */
  drained(): void
  closed(error: HoldfastError): void
}

export function serverSession(
  runtime: Runtime,
  stream: ByteStream,
  options: ServerSessionOptions,
  events: ServerSessionEvents,
): ServerSession {
  const { clock } = runtime
  const calls = new CallTable<number, ServerCall>()
  /** The highest id of an accepted call. GOAWAY names it, so the client knows that later calls were not applied. */
  let lastAccepted = 0
  let draining = false
  let peerMessageBytesMax = 0

  function onRequest(kind: number, id: number, body: Uint8Array): void {
    if (kind !== frameKind.request) throw new RpcProtocolError('a client sent an answer')
    if (calls.get(id)) throw new RpcProtocolError('a request id is used twice')
    const nowMs = clock.monotonicMs()
    const request = decodeRequest(body)
    const call: ServerCall = {
      id,
      session,
      request,
      payload: request.payload,
      startedMs: nowMs,
      atMs: nowMs + request.remainingMs,
      reached: events.expired,
      before: undefined,
      after: undefined,
      served: undefined,
      caller: session.caller,
      isFinished: false,
      hasStarted: false,
      ticket: undefined,
      resume: undefined,
      lock: undefined,
      reader: undefined,
      writer: undefined,
      controller: undefined,
      abortedBy: undefined,
    }
    calls.set(id, call)
    // Open streams are bounded by their windows, so they stand only in the way of further streams.
    const streamBytes = request.flags & streamFlags ? connection.streamBytes : 0
    // A large request can be overtaken by later ones. If its id is below that of GOAWAY, it must still be served.
    if (draining && id > lastAccepted) {
      session.fail(call, new UnavailableError('the server is shutting down'), true)
    } else if (connection.waitingBytes + streamBytes > options.sendBytesMax) {
      refuseSlowReader(call)
    } else {
      if (id > lastAccepted) lastAccepted = id
      events.request(call)
    }
  }

  function onStreamFrame(kind: number, id: number, body: Uint8Array): void {
    const call = calls.get(id)
    if (call === undefined) return
    const { reader, writer } = call
    const isItem = kind === frameKind.item || kind === frameKind.itemPart
    if (isItem && reader !== undefined) reader.push(kind, body)
    else if (kind === frameKind.end && reader !== undefined) reader.end()
    else if (kind === frameKind.credit && writer !== undefined) writer.credit(body)
    else if (kind === frameKind.confirm && call.lock !== undefined) call.lock.confirmed()
    else throw new RpcProtocolError(`a frame of kind ${kind} fits no stream of its call`)
  }

  function refuseSlowReader(call: ServerCall): void {
    if (connection.waitingBytes > 2 * options.sendBytesMax) {
      connection.close(new UnavailableError('the caller does not read its answers'))
      return
    }
    session.fail(call, new OverloadedError('the caller does not read its answers'), true)
  }

  /** @returns whether the caller is still waiting for the response. */
  function finish(call: ServerCall): boolean {
    if (call.isFinished) return false
    call.isFinished = true
    calls.delete(call.id)
    call.reader?.end(new CancelledError('the call ended before its input did'))
    call.writer?.stop()
    return true
  }

  function endIfDrained(): void {
    if (!draining || calls.size > 0 || connection.assembling > 0) return
    connection.finish()
    events.drained()
  }

  function abandon(call: ServerCall, reason: HoldfastError): void {
    if (finish(call)) events.abandoned(call, reason)
  }

  const session: ServerSession = {
    remote: stream.remote,
    host: stream.remote.replace(/:\d+$/, ''),
    caller: stream.peerNames?.[0],
    get active() {
      return calls.size
    },
    get waitingBytes() {
      return connection.waitingBytes
    },
    succeed(call, payload) {
      if (payload.length > peerMessageBytesMax) {
        const tooLarge = new RpcProtocolError(
          `the answer takes ${payload.length} bytes; the caller accepts ${peerMessageBytesMax}`,
        )
        session.fail(call, tooLarge, false)
        return
      }
      if (!finish(call)) return
      connection.send(frameKind.response, call.id, payload)
      endIfDrained()
    },
    requestConfirmation: ({ id }) => void connection.send(frameKind.confirm, id, noBytes),
    inputOf(call, decode) {
      const { id } = call
      const itemBytesMax = options.messageBytesMax
      call.reader = itemReader(runtime, { connection, id, creditBytes: 0, itemBytesMax, decode })
      return call.reader.items
    },
    async stream(call, items, encode, stallMaxMs) {
      call.writer = itemWriter(runtime, {
        connection,
        id: call.id,
        creditBytes: streamWindowBytes,
        itemBytesMax: peerMessageBytesMax,
        stallMaxMs,
        encode,
      })
      if (call.isFinished) call.writer.stop()
      else connection.send(frameKind.open, call.id, noBytes)
      await call.writer.write(items)
      if (!finish(call)) return
      connection.send(frameKind.end, call.id, noBytes)
      endIfDrained()
    },
    fail(call, error, isOutcomeTrusted) {
      if (!finish(call)) return
      // The error of an open stream must not overtake its items.
      const kind = call.writer === undefined ? frameKind.error : frameKind.end
      connection.send(kind, call.id, encodeError(error, isOutcomeTrusted))
      endIfDrained()
    },
    drain() {
      if (draining) return
      draining = true
      connection.send(frameKind.goaway, lastAccepted, new Uint8Array(0))
      endIfDrained()
    },
    close: (error) => connection.close(error),
  }

  const connection: RpcConnection = rpcConnection(runtime, stream, options, {
    onOpen(peer) {
      peerMessageBytesMax = peer.messageBytesMax
    },
    onMessage: onRequest,
    onStreamFrame,
    onCancel(id) {
      const call = calls.get(id)
      if (call !== undefined) abandon(call, new CancelledError('the caller cancelled'))
      endIfDrained()
    },
    onGoAway() {
      throw new RpcProtocolError('a client sent a shutdown frame')
    },
    onClose(error) {
      const reason = new CancelledError('the connection to the caller is gone', { cause: error })
      for (const call of calls.values()) abandon(call, reason)
      events.closed(error)
    },
  })
  return session
}
