/** One call on the server's side: what the procedure may know of it, and where its answer goes. */
import type { Headers, Request } from '../request.ts'
import type { Procedure } from '../service.ts'
import { carryDeadline } from '../signal-deadline.ts'
import type { ServedGroup } from './served-group.ts'
import type { ServerSession } from './server-session.ts'

/** What a procedure is told beside its input. */
export interface RpcCall {
  /** The same for every attempt of the caller, also on another process. */
  readonly id: string
  /**
   * Aborts when nobody waits for the answer any more: cancelled, deadline passed, connection gone. Give it to the calls
   * that you make: they end no later than this one.
   */
  readonly signal: AbortSignal
  /** Time left to answer, 0 or more. */
  remainingMs(): number
  readonly headers: Headers
  /** The first name in the caller's certificate, or `undefined` without TLS. */
  readonly caller: string | undefined
  /** 1 for the first attempt. */
  readonly attempt: number
}

/** May this caller use this procedure? */
export type Authorize = (procedure: string, caller: string | undefined) => boolean

/** A procedure as it is served. */
export interface Served {
  readonly procedure: Procedure<unknown, unknown>
  readonly route: string
  readonly labels: Readonly<Record<string, string>>
  readonly group: ServedGroup
  allows(caller: string | undefined): boolean
  handle(input: unknown, call: RpcCall): unknown
}

export interface ServerCall {
  readonly id: number
  readonly session: ServerSession
  readonly request: Request
  /** A view of what was received; copied if the call must wait. */
  payload: Uint8Array
  readonly deadlineMs: number
  readonly startedMs: number
  /** `undefined` until it is known, and for procedures that are not served here. */
  served: Served | undefined
  /** Nobody waits for the answer: it was sent, or the caller has gone. */
  over: boolean
  /** Made when the procedure first asks for its signal: most never do, and it is not free. */
  controller: AbortController | undefined
  abortedBy: unknown
}

export function callView(call: ServerCall, nowMs: () => number): RpcCall {
  const remainingMs = (): number => Math.max(0, call.deadlineMs - nowMs())
  return {
    id: call.request.callId,
    get signal() {
      if (call.controller === undefined) {
        call.controller = new AbortController()
        carryDeadline(call.controller.signal, remainingMs)
        if (call.abortedBy !== undefined) call.controller.abort(call.abortedBy)
      }
      return call.controller.signal
    },
    remainingMs,
    headers: call.request.headers,
    caller: call.session.caller,
    attempt: call.request.attempt,
  }
}

export function abortCall(call: ServerCall, reason: unknown): void {
  call.over = true
  call.abortedBy ??= reason
  call.controller?.abort(reason)
}
