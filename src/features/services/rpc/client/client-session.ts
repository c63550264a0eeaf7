/**
 * The client's side of one connection. It numbers calls and matches responses to them. When the connection ends or the server
 * sends GOAWAY, it decides for each call whether it may have been applied.
 *
 * The states are `opening` (the handshake), `open`, `leaving` (no new calls; it ends after the last one) and `closed`.
 *
 * An ordered call waits at the server for its key, and runs only after the client has confirmed that it still wants that. So a
 * call that is abandoned while `isUnconfirmed` is `not-applied`, although it was sent.
 */
import {
  type HoldfastError,
  InvalidArgumentError,
  LimitExceededError,
  OutcomeUnknownError,
  UnavailableError,
} from '../../../../core/errors/errors.ts'
import type { ByteStream } from '../../../../core/runtime/network.ts'
import type { Runtime } from '../../../../core/runtime/runtime.ts'
import { CallTable } from '../call-table.ts'
import { type ConnectionOptions, type RpcConnection, rpcConnection } from '../connection.ts'
import { decodeError } from '../error-codec.ts'
import { frameKind, noBytes } from '../framing/wire-format.ts'
import { encodeRequest } from '../request.ts'
import { RpcProtocolError } from '../rpc-error.ts'
import { clientStreams } from '../streaming/client-streams.ts'
import { type ClientSession, connectionLostError, type PendingCall } from './pending-call.ts'

export interface ClientSessionOptions extends ConnectionOptions {
  /** The most calls in flight. */
  readonly callsMax: number
  /** The most bytes of unsent requests. */
  readonly sendBytesMax: number
}

export interface ClientSessionEvents {
  opened(): void
  /** No new calls here: the server is going away. */
  leaving(): void
  closed(error: HoldfastError): void
}

/** Then a new connection is made, long before the ids run out. */
const idMax = 0x7fff_ffff

export function clientSession(
  runtime: Runtime,
  stream: ByteStream,
  options: ClientSessionOptions,
  events: ClientSessionEvents,
): ClientSession {
  const { clock } = runtime
  const calls = new CallTable<number, PendingCall>()
  let state: ClientSession['state'] = 'opening'
  let lastId = 0
  let peerMessageBytesMax = 0

  function closeIfDrained(): void {
    if (state === 'leaving' && calls.size === 0) connection.finish()
  }

  function drain(): void {
    if (state !== 'open' && state !== 'opening') return
    state = 'leaving'
    events.leaving()
    closeIfDrained()
  }

  function onResponse(kind: number, id: number, body: Uint8Array): void {
    const call = calls.get(id)
    // A response to an abandoned call is normal. One to a call that was never made is not.
    if (call === undefined) {
      if (id > lastId) throw new RpcProtocolError('an answer to a call that was never made')
      return
    }
    if (kind === frameKind.request) throw new RpcProtocolError('a server sent a request')
    calls.delete(id)
    if (kind === frameKind.error) call.reject(decodeError(body))
    else if (!call.streamPlan?.streamsOutput) call.resolve(body)
    else call.reject(new OutcomeUnknownError('the server gave one answer; expected a stream'))
    closeIfDrained()
  }

  function onStreamFrame(kind: number, id: number, body: Uint8Array): void {
    const call = calls.get(id)
    if (call === undefined) return
    if (kind === frameKind.confirm && call.isUnconfirmed) {
      // After a pause, the timer of the deadline may be yet to fire.
      if (clock.monotonicMs() >= call.atMs) return
      call.isUnconfirmed = false
      connection.send(frameKind.confirm, id, noBytes)
      return
    }
    if (call.streams === undefined) throw new RpcProtocolError('a call has no stream')
    if (kind !== frameKind.end || !call.streams.opened) {
      call.streams.accept(kind, body)
      return
    }
    calls.delete(id)
    if (body.length === 0) call.resolve(body)
    else call.reject(decodeError(body))
    closeIfDrained()
  }

  const connection: RpcConnection = rpcConnection(runtime, stream, options, {
    onOpen(peer) {
      peerMessageBytesMax = peer.messageBytesMax
      if (state !== 'opening') return
      state = 'open'
      events.opened()
    },
    onMessage: onResponse,
    onStreamFrame,
    onCancel(id) {
      const call = calls.get(id)
      calls.delete(id)
      call?.reject(new OutcomeUnknownError('the server aborted its response'))
      closeIfDrained()
    },
    onGoAway(lastProcessed) {
      for (const call of calls.values()) {
        if (call.id <= lastProcessed) continue
        const wasPending = calls.delete(call.id)
        if (!wasPending) continue
        if (call.outgoing !== undefined) connection.withdraw(call.outgoing)
        call.reject(new UnavailableError('the server is shutting down and did not accept the call'))
      }
      drain()
      closeIfDrained()
    },
    onClose(error) {
      state = 'closed'
      const lost = calls.values()
      calls.clear()
      for (const call of lost) call.reject(connectionLostError(call, error))
      events.closed(error)
    },
  })

  return {
    get state() {
      return state
    },
    get active() {
      return calls.size
    },
    send(call) {
      const body = encodeRequest(call.request, call.atMs - clock.monotonicMs())
      const error = limitError(body.length)
      if (error !== undefined) return call.reject(error)
      call.id = ++lastId
      calls.set(call.id, call)
      if (call.streamPlan !== undefined) {
        call.streams = clientStreams(runtime, call.streamPlan, {
          connection,
          id: call.id,
          inputBytesMax: peerMessageBytesMax,
          outputBytesMax: options.messageBytesMax,
          opened: (items) => call.opened(items),
        })
      }
      call.outgoing = connection.send(frameKind.request, call.id, body)
      if (lastId >= idMax) drain()
    },
    abandon(call) {
      const wasPending = calls.delete(call.id)
      if (!wasPending || call.outgoing === undefined) return false
      const wasNotSent = connection.withdraw(call.outgoing)
      if (!wasNotSent) connection.send(frameKind.cancel, call.id, noBytes)
      closeIfDrained()
      return wasNotSent || call.isUnconfirmed
    },
    drain,
    close: (error) => connection.close(error),
  }

  function limitError(bytes: number): HoldfastError | undefined {
    // A retry cannot help a request that is too large by itself.
    if (bytes > peerMessageBytesMax) {
      return new InvalidArgumentError(
        `the request takes ${bytes} bytes; the server accepts ${peerMessageBytesMax}. Send it as a stream, or raise messageBytesMax`,
        { details: { bytes, bytesMax: peerMessageBytesMax } },
      )
    }
    if (bytes > options.sendBytesMax) {
      return new InvalidArgumentError(
        `the request takes ${bytes} bytes; sendBytesMax is ${options.sendBytesMax}. Send it as a stream, or raise that limit`,
        { details: { bytes, bytesMax: options.sendBytesMax } },
      )
    }
    if (calls.size >= options.callsMax) {
      return new LimitExceededError(`${options.callsMax} calls are in flight on this connection`)
    }
    if (connection.waitingBytes + bytes > options.sendBytesMax) {
      return new LimitExceededError(
        `${connection.waitingBytes} bytes are waiting to be sent; the limit is ${options.sendBytesMax}`,
      )
    }
    return undefined
  }
}
