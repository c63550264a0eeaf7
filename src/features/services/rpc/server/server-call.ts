/** One call on the server's side: what the procedure may know of it, and where its answer goes. */

import type { HoldfastError } from '../../../../core/errors/errors.ts'
import type { CallEnd, FairQueue } from '../../../../core/primitives/calls/fair-queue.ts'
import type { Ticket } from '../../../../core/primitives/calls/lane.ts'
import type { Continuation } from '../../../../core/runtime/lifecycle/continuation.ts'
import type { Deadline } from '../../../../core/runtime/lifecycle/deadlines.ts'
import type { Schema } from '../../../../core/values/schema.ts'
import type { Authorize } from '../../access/access-control.ts'
import type { Codec } from '../codec.ts'
import type { Interceptor } from '../interceptors.ts'
import type { KeyLeases, KeyLock } from '../ordering/key-lock.ts'
import type { Headers, Request } from '../request.ts'
import { carryDeadline } from '../signal-deadline.ts'
import type { ItemReader } from '../streaming/item-reader.ts'
import type { ItemWriter } from '../streaming/item-writer.ts'

/** What a procedure is told beside its input. */
export interface RpcCall {
  /** The same for every attempt of the caller, also on another process. */
  readonly id: string
  /**
   * Aborts when the caller cancels or disconnects, the deadline passes, or an ordered call loses its lease. Pass it to
   * nested calls, which then inherit the deadline.
   */
  readonly signal: AbortSignal
  /** Time left to answer, 0 or more. `Infinity` in an open stream and in a one-way call. */
  remainingMs(): number
  readonly headers: Headers
  /** The first name in the caller's certificate, or `token:SUBJECT`; `undefined` without TLS and tokens. */
  readonly caller: string | undefined
  /** 1 for the first attempt. */
  readonly attempt: number
  /** In an ordered procedure: the caller's `key`, which is locked until the handler ends. */
  readonly key?: string | undefined
  /**
   * In an ordered procedure: the fencing token, which increases with every call of this key. Send it with each write.
   * `undefined` on engines without tokens.
   */
  readonly fencingToken?: bigint | undefined
}

export interface ServedProcedure {
  readonly route: string
  /** The request flags that follow from its definition. */
  readonly flags: number
  readonly inputSchema: Schema<unknown> | undefined
  readonly inputSubject: string
  readonly labels: { readonly service: string; readonly procedure: string }
  readonly interceptors: readonly Interceptor<RpcCall>[]
  readonly stallMaxMs: number
  readonly group: ServedGroup
  /** Only for an ordered procedure. */
  readonly leases: KeyLeases | undefined
  /** A caller is answered in the format in which it asks. */
  codecOf(flags: number): Codec
  readonly authorize: Authorize | undefined
  handle(input: unknown, call: RpcCall): unknown
}

/** `atMs` is its deadline. */
export interface ServerCall extends Deadline {
  readonly id: number
  readonly session: ServerSession
  readonly request: Request
  /** A view of what was received; copied if the call must wait. */
  payload: Uint8Array
  readonly startedMs: number
  /** `undefined` until it is known, and for procedures that are not served here. */
  served: ServedProcedure | undefined
  caller: string | undefined
  /** No response is awaited: it was sent, or the caller has gone. */
  isFinished: boolean
  /** The handler was called, so no failure is `not-applied` any more. */
  hasStarted: boolean
  /** Its place in the queue of its service, and then its slot. */
  ticket: Ticket<ServerCall> | undefined
  /** Set while it waits in the queue. */
  resume: Continuation | undefined
  lock: KeyLock | undefined
  reader: ItemReader | undefined
  writer: ItemWriter | undefined
  /** Made when the procedure first asks for its signal: most never do, and it is not free. */
  controller: AbortController | undefined
  abortedBy: unknown
}

/**
 * A class, because V8 puts the getter of an object literal into the old generation, where it keeps its whole call alive
 * through young collections. The price: `{ ...call }` has no `signal`.
 */
export class CallView implements RpcCall {
  readonly #call: ServerCall
  readonly id: string
  readonly headers: Headers
  readonly caller: string | undefined
  readonly attempt: number
  readonly remainingMs: () => number
  declare readonly key?: string | undefined
  declare readonly fencingToken?: bigint | undefined

  constructor(call: ServerCall, nowMs: () => number) {
    this.#call = call
    this.id = call.request.callId
    this.headers = call.request.headers
    this.caller = call.caller
    this.attempt = call.request.attempt
    this.remainingMs = () => Math.max(0, call.atMs - nowMs())
    if (call.lock === undefined) return
    this.key = call.request.key
    this.fencingToken = call.lock.token
  }

  get signal(): AbortSignal {
    const call = this.#call
    if (call.controller === undefined) {
      call.controller = new AbortController()
      carryDeadline(call.controller.signal, this.remainingMs)
      if (call.abortedBy !== undefined) call.controller.abort(call.abortedBy)
    }
    return call.controller.signal
  }
}

export function abortCall(call: ServerCall, reason: unknown): void {
  call.isFinished = true
  abortSignal(call, reason)
}

/** The handler may still answer. */
export function abortSignal(call: ServerCall, reason: unknown): void {
  call.abortedBy ??= reason
  call.controller?.abort(reason)
}

export interface ServedGroup {
  readonly queue: FairQueue<ServerCall>
  readonly closing: boolean
  /** Calls that wait or are under way. */
  readonly active: number
  /** `false` for a streaming call beyond `streamsMax`. */
  hasCapacityFor(call: ServerCall): boolean
  accepted(call: ServerCall): void
  /** Starts, queues or sheds it. */
  admit(call: ServerCall): void
  /** Its caller has gone, or its deadline has passed. A handler keeps its slot. */
  abandoned(call: ServerCall): void
  /** Frees its slot. */
  release(call: ServerCall, end: CallEnd): void
  /** Ends a call that is still waiting for its key or in the queue. @returns `false` if it has started. */
  withdraw(call: ServerCall): boolean
  /** Answered, refused or abandoned. */
  ended(call: ServerCall): void
  /**
   * Rejects new calls, waits for accepted ones, and aborts the rest.
   * @returns how many were aborted.
   */
  stop(timeoutMs: number): Promise<number>
}

export interface ServerSession {
  readonly remote: string
  readonly host: string
  readonly caller: string | undefined
  readonly active: number
  readonly waitingBytes: number
  /** Does nothing if the call is over. */
  succeed(call: ServerCall, payload: Uint8Array): void
  requestConfirmation(call: ServerCall): void
  /** The items that the caller sends, from the first read on. */
  inputOf(call: ServerCall, decode: (bytes: Uint8Array) => unknown): AsyncIterable<unknown>
  /** Answers with a stream, and resolves when it is over. @throws as `ItemWriter.write`: then `fail` the call. */
  stream(
    call: ServerCall,
    items: AsyncIterable<unknown>,
    encode: (item: unknown) => Uint8Array,
    stallMaxMs: number,
  ): Promise<void>
  /** @param isOutcomeTrusted the outcome of the error holds for the whole call. */
  fail(call: ServerCall, error: unknown, isOutcomeTrusted: boolean): void
  /** Takes no new requests, finishes those it has, then ends. */
  drain(): void
  close(error: HoldfastError): void
}
