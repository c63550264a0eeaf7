/**
 * The HTTP exchange as middleware sees it in any framework. Each middleware is written once, as a step over this interface,
 * and each adapter implements the interface for its framework.
 */
import type { Joined, Transaction } from '../../core/ports/transaction.ts'
import { anySignal } from '../../core/runtime/lifecycle/shared-signal.ts'
import type { Problem } from '../../features/services/http/problem.ts'
import type { Peer } from './client-address.ts'
import type { RequestSession } from './request-session.ts'

/** A step calls `proceed`, `respond` or both. It may throw only before it calls either. */
export type Step<Request = unknown> = (exchange: Exchange<Request>) => Promise<void>

export interface Exchange<Request = unknown> {
  /** The framework's own request, which is passed to the user's callbacks. */
  readonly request: Request
  readonly method: string
  /** Path and query. */
  readonly target: string
  /** Shared by all steps of a request. */
  readonly state: ExchangeState
  /** @param name in lower case. */
  header(name: string): string | undefined
  /** In lower case. */
  headerNames(): readonly string[]
  /** The connection, and the user that the application's authentication has left on the request. */
  sender(): { readonly peer: Peer; readonly user: unknown }
  /** Returns bytes that are equal for equal bodies. The handler can still read the body. */
  body(): Promise<Uint8Array | 'too-large' | 'too-deep' | 'not-parsed'>
  /** Sets a header on the response, even if that is an error response. */
  setHeader(name: string, value: string): void
  /** Adds a `Set-Cookie` line in place of an earlier one of its name, and forbids caching. No handler can undo either. */
  setCookie(line: string): void
  /** Calls the listener if the client disconnects before the response is complete. */
  onDisconnect(listener: () => void): void
  /** Runs the handler. Resolves when it has responded or the client has disconnected. */
  proceed(): Promise<void>
  /** Runs the handler and buffers its response, even if the client disconnects. `respond` must follow. */
  capture(): Promise<Reply | 'too-large'>
  /** Responds instead of the handler, whose later response is dropped. */
  respond(reply: Reply): void
  /** Returns whether the handler has started to send its response. */
  headersSent(): boolean
}

/** The values that middleware gives to handlers. Each exists only behind the middleware that its comment names. */
export interface RequestValues<Data = unknown> {
  /** `deadline`, `idempotent`: aborts when the work should stop. */
  signal: AbortSignal
  /** `idempotent`: a hash of the owner and the key, 32 hex digits. It is the same for every retry of the request. */
  requestId: string
  /**
   * `idempotent`: stores a JSON response in the transaction of the effect, so the effect commits at most once, even across
   * crashes. Call it last in the transaction, and then send the same response. If it throws, let the transaction roll back.
   * @returns `body`.
   */
  keep<Tx extends Transaction, Body>(tx: Tx, body: Body, options?: KeepOptions): Joined<Tx, Body>
  /** `withSession`. */
  session: RequestSession<Data>
}

export interface KeepOptions {
  /**
   * 200 to 499.
   * @defaultValue 200
   */
  readonly status?: number
  /** Such as `location`. Cookies are not stored. */
  readonly headers?: Readonly<Record<string, string>>
}

export interface ExchangeState extends Partial<RequestValues> {
  /** The response of the handler will be stored, so no other may take its place. */
  isCaptured?: boolean
  /** A step has answered, so no handler may begin. */
  hasResponded?: boolean
  /** An earlier attempt with the same idempotency key may have taken effect. */
  isRetry?: boolean
  /** What a step threw before the handler began. */
  middlewareError?: unknown
  /** The response gives the client a new session id. */
  hasNewSessionId?: boolean
  /** Names the latest session of the request, also that of a guest. */
  identifySession?(): Promise<string | undefined>
}

export const safeMethods: ReadonlySet<string> = new Set(['GET', 'HEAD', 'OPTIONS'])

/** Runs a step and records its error, which is known to have happened before the handler ran. */
export async function runStep<Request>(
  step: Step<Request>,
  exchange: Exchange<Request>,
): Promise<void> {
  try {
    await step(exchange)
  } catch (error) {
    exchange.state.middlewareError = error
    throw error
  }
}

export interface Reply {
  readonly status: number
  /** Names in lower case. Of a captured response, only those that the handler has set. */
  readonly headers: Readonly<Record<string, string | string[]>>
  readonly body: Uint8Array
}

/** The size limit of a request body that is compared, and of a response that is buffered. */
export const bodyBytesMax: number = 8 * 1_048_576

export function jsonReply(reply: Omit<Problem, 'body'> & { readonly body: object }): Reply {
  return { ...reply, body: Buffer.from(JSON.stringify(reply.body)) }
}

/** The handler's signal also aborts with this one. */
export function addSignal(state: ExchangeState, signal: AbortSignal): void {
  state.signal = state.signal === undefined ? signal : anySignal([state.signal, signal])
}

/** A timeout does not cancel the work. */
export async function raceTimeout<Value>(
  timeoutMs: number,
  work: Promise<Value>,
): Promise<Value | 'timeout'> {
  let timer: NodeJS.Timeout | undefined
  const timeout = new Promise<'timeout'>((resolve) => {
    timer = setTimeout(resolve, timeoutMs, 'timeout')
  })
  return Promise.race([work, timeout]).finally(() => clearTimeout(timer))
}

/** These headers describe one body, so they are removed when the body is replaced. */
export const representationHeaders: readonly string[] = [
  'content-disposition',
  'content-encoding',
  'content-length',
  'etag',
  'location',
]
