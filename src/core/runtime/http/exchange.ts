/**
 * An HTTP server as the gateway sees it: requests that it answers or forwards. The runtime parses, frames and copies
 * bytes. It decides nothing: where a request goes, and whether it goes again, is up to the caller.
 */

export interface HttpServerOptions extends ExchangeLimits {
  /** `host:port`, or `:port` for all interfaces. It takes HTTP/1.1 and HTTP/2. */
  readonly listen: string
  /** In PEM. */
  readonly tls?: { readonly cert: string; readonly key: string } | undefined
  /** Further connections are closed at once. */
  readonly connectionsMax: number
  /** Must not throw. */
  accept(exchange: HttpExchange): void
}

export interface ExchangeLimits {
  /** The size limit for a forwarded request body. */
  readonly bodyBytesMax: number
  /** An exchange or a tunnel on which no byte moves for this long is closed. */
  readonly idleMs: number
}

export interface HttpServer {
  readonly address: string
  /** Applies to new requests. */
  setIdleMs(idleMs: number): void
  /**
   * Takes no new connections, and closes each one when its requests are answered. WebSockets are closed with 1001.
   * @param graceMs how long an idle HTTP/1.1 connection may still bring a request, since its client cannot be told to stop.
   * @returns when the idle connections are closed.
   */
  drain(graceMs: number): Promise<void>
  /** Destroys all connections to clients and endpoints. */
  close(): Promise<void>
}

/** Names in lower case. */
export type HttpHeaders = Readonly<Record<string, string>>

export type ResponseHeaders = Record<string, string | string[] | undefined>
export type ResponseFilter = (headers: Readonly<ResponseHeaders>) => ResponseHeaders

/** TLS to endpoints. Certificates and keys are in PEM. */
export interface UpstreamTls {
  /**
   * The authorities that may have signed the certificates of the endpoints.
   * @defaultValue those that Node trusts
   */
  readonly ca?: string
  /** A client certificate for mutual TLS, and its key. */
  readonly cert?: string
  readonly key?: string
  /**
   * The name that is sent (SNI), and that the certificates of the endpoints must have.
   * @defaultValue the host of each endpoint's address
   */
  readonly servername?: string
}

export interface UpstreamOptions {
  /** Whether the server speaks HTTP/2. */
  readonly isHttp2: boolean
  /** The TLS settings for connections to the servers. */
  readonly tls?: UpstreamTls | undefined
}

/** Connections to endpoints that speak another protocol than plain HTTP/1.1. */
export interface HttpUpstream {
  /** Sends a GET. @returns its status. */
  probe(address: string, path: string, signal: AbortSignal, host?: string): Promise<number>
  /** Sends a gRPC request over HTTP/2. @returns the headers with the trailers, and the start of the body. */
  probeGrpc?(
    address: string,
    path: string,
    body: Uint8Array,
    signal: AbortSignal,
    host?: string,
  ): Promise<{ readonly headers: ResponseHeaders; readonly body: Uint8Array }>
  /** Closes each connection when its requests have ended. */
  close(): void
}

/** One request and its response. The first response counts; later ones are dropped. */
export interface HttpExchange {
  readonly method: string
  /** Path and query, as they were sent, also if the target had the absolute form. */
  readonly target: string
  readonly version: string
  readonly host: string
  /** The IP address of the peer. */
  readonly remote: string
  readonly isSecure: boolean
  /** Whether the whole request has arrived. */
  readonly isComplete: boolean
  /** `false` once more of the body has been forwarded than is buffered. */
  readonly isReplayable: boolean
  /** Whether the response has been sent or the client has disconnected. */
  readonly isOver: boolean
  /** The status of the response, once it has begun. */
  readonly status: number | undefined
  /** @param name in lower case. */
  header(name: string): string | undefined
  /** Calls `listener` once when the exchange ends. It is not called if the exchange has already ended. */
  onOver(listener: () => void): void
  /** Lifts the idle timeout for as long as the client is reachable. */
  keepOpen?(): void
  /** Changes the headers of the response, whether it is forwarded or not. */
  filterResponse(filter: ResponseFilter): void
  /** Reads the body of a request that is not forwarded. It throws if the client disconnects before the end. */
  body(): AsyncIterable<Uint8Array>
  /** Sends a complete response. */
  respond(status: number, headers: HttpHeaders, body: string): void
  /** Streams `body` with backpressure. If `body` throws, the response is aborted. Never rejects. */
  respondStream(
    status: number,
    headers: HttpHeaders,
    body: AsyncIterable<Uint8Array | string> | Iterable<string>,
    trailers?: () => HttpHeaders,
  ): Promise<void>
  /** Requires `isReplayable`. Concurrent attempts also require `isComplete`. */
  forward(request: ForwardRequest): Forwarded
}

/** Sees a response as it passes. It must not throw. */
export interface ResponseReader {
  /** Called for each chunk of the body. */
  read(chunk: Uint8Array): void
  /** Called when the body is complete. */
  end(trailers: Readonly<ResponseHeaders> | undefined): void
}

/** For short messages. @returns `undefined` if the encoding is unknown, or the result invalid or too long. */
export type Decompress = (encoding: string, bytes: Uint8Array) => Uint8Array | undefined

export interface ForwardRequest {
  readonly address: string
  /** `undefined`: plain HTTP/1.1. */
  readonly upstream?: HttpUpstream | undefined
  /** Alternating names and values. They replace all forwarding headers of the client. */
  readonly headers: readonly string[]
  /** Takes the place of the client's trace context. */
  readonly trace?: HttpHeaders | undefined
  /** Added to the response. */
  readonly cookie: string | undefined
  /**
   * Called when the response headers arrive.
   * @returns `true` to hold the response back until `cancel` or `commit`.
   */
  readonly declines?: ((status: number, hasRetryAfter: boolean) => boolean) | undefined
  /** Called with the headers of a response, unless `declines` has cancelled it. */
  readonly inspect?:
    | ((
        status: number,
        headers: ResponseHeaders,
        decompress: Decompress,
      ) => ResponseReader | undefined)
    | undefined
  /** Called when this response is chosen for the client. Cancel all other attempts then. */
  responded(status: number): void
  /** The trailers that end an incomplete gRPC response. Without them it is reset, which clients report as `INTERNAL`. */
  grpcTrailers?(end: ForwardEnd): HttpHeaders
  /** Called once, never before `forward` has returned, and not after `cancel`. */
  ended(end: ForwardEnd, cause?: unknown): void
}

/**
 * `failed`: no connection, a broken one, or a response that is not HTTP. `refused`: the endpoint says that it has not processed
 * the request. `idle`: the response has stalled, on either side. `too-large`: the body of the request.
 */
export type ForwardEnd = 'completed' | 'failed' | 'refused' | 'idle' | 'too-large'

export interface Forwarded {
  /** If `false`, no byte was sent, so the request was not applied. */
  readonly isSent: boolean
  /** How long the endpoint has sent nothing of an unfinished body. `undefined` while a slow client holds it back. */
  readonly silentMs?: number | undefined
  /** Sends the client a response that has begun but is held back. @returns whether there was one. */
  commit(): boolean
  /** Breaks the connection to the endpoint. Safe to repeat. */
  cancel(): void
}
