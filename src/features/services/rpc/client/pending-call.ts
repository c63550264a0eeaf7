/** One attempt of a call, from the moment it waits for a connection until it is settled. */

import {
  type HoldfastError,
  OutcomeUnknownError,
  UnavailableError,
} from '../../../../core/errors/errors.ts'
import type { Deadline } from '../../../../core/runtime/lifecycle/deadlines.ts'
import type { OutgoingMessage } from '../framing/frame-writer.ts'
import type { RequestParts } from '../request.ts'
import type { ClientStreams, StreamPlan } from '../streaming/client-streams.ts'

/** One payload, or the items of a stream. */
export type RpcResponse = Uint8Array | AsyncIterable<unknown>

/** `atMs` is its deadline. */
export interface PendingCall extends Deadline {
  readonly request: RequestParts
  /** 0 until a session gave it one. */
  id: number
  /** Undefined until a session took it. */
  outgoing: OutgoingMessage | undefined
  /** The session that took it. */
  owner: ClientSession | undefined
  /** An ordered call that the server cannot start yet. */
  isUnconfirmed: boolean
  readonly streamPlan: StreamPlan | undefined
  /** Made by the session, if there is a plan. */
  streams: ClientStreams | undefined
  /** The answer is a stream. The call goes on without a deadline, until `resolve` or `reject` ends the stream. */
  opened(items: AsyncIterable<unknown>): void
  resolve(payload: Uint8Array): void
  reject(error: HoldfastError): void
}

/**
 * The server acts only on complete messages, so a request that was not sent completely was not applied. Nor was an unconfirmed
 * ordered call. Any other has an unknown outcome.
 */
export function connectionLostError(call: PendingCall, cause: HoldfastError): HoldfastError {
  if (call.outgoing?.state !== 'left') {
    return new UnavailableError('the connection ended before the request was sent', { cause })
  }
  return call.isUnconfirmed
    ? new UnavailableError('the connection ended while the call waited for its key', { cause })
    : new OutcomeUnknownError('the connection ended before the answer came', { cause })
}

export interface ClientSession {
  /** `leaving`: takes no new call, lives until those under way have ended. */
  readonly state: 'opening' | 'open' | 'leaving' | 'closed'
  readonly active: number
  /** Only while `open`. Settles the call at once if a limit is reached. */
  send(call: PendingCall): void
  /** The caller gave up. @returns `true`: the server has not started the call, and never will. */
  abandon(call: PendingCall): boolean
  drain(): void
  close(error: HoldfastError): void
}
