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
  /** Of a request body that is forwarded. */
  readonly bodyBytesMax: number
  /** An exchange or a tunnel on which no byte moves for this long is closed. */
  readonly idleMs: number
}

export interface HttpServer {
  readonly address: string
  /** Takes no new connections, and closes each one when its requests are answered. */
  drain(): void
  /** Breaks all connections, on both sides. */
  close(): Promise<void>
}

/** Names in lower case. */
export type HttpHeaders = Readonly<Record<string, string>>

/** One request and its response. The first response counts; later ones are dropped. */
export interface HttpExchange {
  readonly method: string
  /** Path and query, as they were sent. */
  readonly target: string
  readonly version: string
  readonly host: string
  /** The IP address of the peer. */
  readonly remote: string
  readonly isSecure: boolean
  /** Has the whole request arrived? */
  readonly isComplete: boolean
  /** `false` once more of the body has been forwarded than is kept. */
  readonly isReplayable: boolean
  /** The response has left, or the client has. */
  readonly isOver: boolean
  /** Of the response, once it has begun. */
  readonly status: number | undefined
  /** @param name in lower case. */
  header(name: string): string | undefined
  /** Calls once, when it is over. Never, if it is over already. */
  onOver(listener: () => void): void
  /** For a request that is not forwarded. It throws if the client leaves before the end. */
  body(): AsyncIterable<Uint8Array>
  respond(status: number, headers: HttpHeaders, body: string): void
  /** Reads `body` as fast as the client does. If it throws, the response is broken off. Never rejects. */
  respondStream(
    status: number,
    headers: HttpHeaders,
    body: AsyncIterable<Uint8Array | string> | Iterable<string>,
    trailers?: () => HttpHeaders,
  ): Promise<void>
  /** Only while `isReplayable`. Several may be under way only if `isComplete`. */
  forward(request: ForwardRequest): Forwarded
}

export interface ForwardRequest {
  readonly address: string
  /** Names and values in turn. They take the place of all forwarding headers of the client. */
  readonly headers: readonly string[]
  /** Takes the place of the client's trace context. */
  readonly trace?: HttpHeaders | undefined
  /** Added to the response. */
  readonly cookie: string | undefined
  /** This response goes to the client: cancel all others now. */
  responded(status: number): void
  /** Once, never before `forward` has returned, and not after `cancel`. */
  ended(end: ForwardEnd): void
}

/** `failed`: no connection, a broken one, or a response that is not HTTP. `too-large`: the body of the request. */
export type ForwardEnd = 'completed' | 'failed' | 'too-large'

export interface Forwarded {
  /** `false`: no byte has left, so the request was not applied. */
  readonly isSent: boolean
  /** Breaks the connection to the endpoint. Safe to repeat. */
  cancel(): void
}
