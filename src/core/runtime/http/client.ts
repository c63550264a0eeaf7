/**
 * An HTTP/1.1 client that says whether a request has left the process, which `fetch` does not. It follows no redirect and
 * repeats nothing that was sent.
 */
import type { ForwardRequest, HttpHeaders, UpstreamTls } from './exchange.ts'

export interface HttpClientOptions {
  /** The TLS settings for connections to the servers. */
  readonly tls?: UpstreamTls | undefined
  /** A response body on which no byte moves for this long is closed. */
  readonly idleMs: number
  /** Holds back each request body until the server has answered `100 Continue`. */
  readonly expectContinue: boolean
  /** How long to wait for that from a server that has never sent it, as those of HTTP/1.0 (RFC 9110, section 10.1.1). */
  readonly continueMs: number
}

export interface HttpClient {
  /** Calls one method of `listener`, never before it has returned, and none after `cancel`. */
  send(address: string, request: OutgoingRequest, listener: ResponseListener): Sending
  /** Closes the response bodies that no caller reads, and resolves when the others have ended. */
  drain(reason: Error): Promise<void>
  /** Closes the connections. */
  close(reason: Error): void
}

export interface OutgoingRequest {
  readonly method: string
  /** Path and query. */
  readonly target: string
  /** The `Host` header. Default: the TLS server name, or else the address. */
  readonly host: string | undefined
  /** Without `host`. They include the framing of the body. */
  readonly headers: HttpHeaders
  /** An iterable is not touched until the request is sent. */
  readonly body: Uint8Array | Blob | AsyncIterable<Uint8Array | string> | undefined
  /** Ends the response body. */
  readonly signal: AbortSignal | undefined
  readonly isRedirected: boolean
}

export interface ResponseListener {
  /** How long a 2xx response may wait for a body of at most 64 KiB. If that breaks meanwhile, the request has `failed`. */
  holdMs(): number
  /** The listener is dropped after this call, so that a response which no caller holds can be collected. */
  responded(response: Response): BodyListener | undefined
  /** @param isCallersFault the request body could not be read. */
  failed(cause: unknown, isCallersFault: boolean): void
}

/** It must not refer to the response. */
export interface BodyListener extends Pick<ForwardRequest, 'inspect'> {
  /** @param failure present if the server broke off or stalled, and not if the caller left. */
  ended(failure?: Error): void
  /** Before `ended`: the caller's signal aborted after it had waited `silentMs` for more. */
  abandoned?(silentMs: number, isTimeout: boolean): void
}

export interface Sending {
  /** If `false`, the request was not applied. */
  readonly isSent: boolean
  /** The server cannot answer yet, because the caller has not supplied the whole body. */
  readonly isWaitingForCaller: boolean
  /** Abandons the request. */
  cancel(reason: unknown): void
}

/** The property of an upstream's `fetch` that has its name. That `fetch` ignores the host of a URL, so only the name tells where it leads. */
export const upstreamName: unique symbol = Symbol.for('holdfast.upstreamName')
