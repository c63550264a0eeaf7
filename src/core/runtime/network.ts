/**
 * The network interface: ordered byte streams that can break at any moment, and datagrams that may be lost, duplicated or
 * reordered.
 *
 * An address is `host:port`. A listener may ask for port 0 and read the real port from `address`.
 */

import type { HttpClient, HttpClientOptions } from './http/client.ts'
import type {
  HttpServer,
  HttpServerOptions,
  HttpUpstream,
  UpstreamOptions,
} from './http/exchange.ts'
import type { NetworkTls } from './tls/credentials.ts'

export interface Network {
  /** @throws {ConfigurationError} the address is in use or not local, or the local certificates are invalid. */
  listen(
    address: string,
    accept: (stream: ByteStream) => void,
    options?: ListenOptions,
  ): Promise<Listener>
  /**
   * With `tls` it resolves when both sides have accepted each other, so nothing was sent if it fails.
   * @throws {UnavailableError} the connection was refused or timed out, the host is unreachable, or a certificate was
   * rejected.
   * @throws {ConfigurationError} the local certificates are invalid, or the pre-shared key was rejected.
   */
  connect(address: string, options: StreamOptions): Promise<ByteStream>
  /** Datagrams of at most 65_507 bytes. @throws {ConfigurationError} the address is taken. */
  bind(address: string, receive: (datagram: Datagram) => void): Promise<DatagramSocket>
  /**
   * Queries the name servers of this machine. It uses neither search domains nor the `hosts` file.
   * @throws {UnavailableError} no server gave a usable response. An earlier result may still be valid.
   */
  resolve<Type extends keyof RecordsByType>(
    name: string,
    type: Type,
    options: ConnectOptions,
  ): Promise<NameAnswer<RecordsByType[Type]>>
  /**
   * Sends one HTTP request. It follows no redirects, and keeps the response body only with
   * `answerBytesMax`.
   * @throws {UnavailableError} nothing was sent, because the connection failed or the certificate is not valid for the host.
   * @throws {OutcomeUnknownError} the request was sent, but no response came before the timeout or the abort.
   */
  request(request: HttpRequest): Promise<HttpClientResponse>
  /**
   * Absent in the simulator.
   * @throws {ConfigurationError} the address is in use, or the certificate is invalid.
   */
  readonly serveHttp?: (options: HttpServerOptions) => Promise<HttpServer>
  /**
   * Present if `serveHttp` is.
   * @throws {ConfigurationError} the certificate or the key is invalid.
   */
  readonly httpUpstream?: (options: UpstreamOptions) => Promise<HttpUpstream>
  /**
   * Absent in the simulator.
   * @throws {ConfigurationError} the certificate or the key is invalid.
   */
  readonly httpClient?: (options: HttpClientOptions) => Promise<HttpClient>
  /**
   * Calls back when any global `fetch` of this process gets a redirect from `address`. Absent in the simulator.
   * @returns a function that ends the watch.
   */
  readonly watchRedirects?: (address: string, redirected: () => void) => () => void
}

export interface HttpRequest extends ConnectOptions {
  readonly method: 'GET' | 'POST'
  /** With `https:` the certificate must be valid for its host. */
  readonly url: string
  /** The IP address to connect to without another DNS lookup (IPv6 without brackets), or the host of `url`. */
  readonly address: string
  /** Names in lower case. */
  readonly headers: Readonly<Record<string, string>>
  readonly body?: string
  /** If set, waits for the response body within `timeoutMs`, and keeps about this many bytes of it. */
  readonly answerBytesMax?: number
  /** Reuses connections, if `address` is the host of `url`. Idle ones do not keep the process alive. */
  readonly keepAlive?: boolean
}

export interface HttpClientResponse {
  readonly status: number
  /** Names in lower case. */
  readonly headers: Readonly<Record<string, string>>
  /** Only with `answerBytesMax`. */
  readonly body?: Uint8Array
}

export interface NameAnswer<NameRecord> {
  /** Empty if the name does not exist or has no record of this type. */
  readonly records: readonly NameRecord[]
  /** How long the result may be cached, even if it is empty. */
  readonly ttlMs: number
}

export interface RecordsByType {
  /** IPv4 addresses. */
  readonly A: string
  /** IPv6 addresses, without brackets. */
  readonly AAAA: string
  readonly SRV: ServiceRecord
}

/** RFC 2782. */
export interface ServiceRecord {
  /** The name of a host. */
  readonly target: string
  readonly port: number
  /** Targets with the lowest priority are tried first; the others are fallbacks. */
  readonly priority: number
  /** The share among those of one priority, 0 to 65_535. */
  readonly weight: number
}

export interface ConnectOptions {
  /** 1 to 600_000. */
  readonly timeoutMs: number
  /** Aborts the attempt to connect. */
  readonly signal?: AbortSignal
}

export interface StreamOptions extends ConnectOptions {
  /** For a listener of Holdfast that has `tls`, too. */
  readonly tls?: NetworkTls | undefined
  /** Must be among the names in the listener's certificate. Default: the host of the address. */
  readonly serverName?: string
  /** The open stream does not keep the process alive. Default `false`. */
  readonly background?: boolean
}

export interface ListenOptions {
  /** Only authenticated peers reach `accept`. */
  readonly tls?: NetworkTls | undefined
  /** Called when a handshake fails. */
  readonly refused?: (remote: string, error: Error) => void
}

export interface Listener {
  readonly address: string
  /** Stops accepting. Streams already accepted live on. */
  close(): Promise<void>
}

export interface ByteStream {
  /** The peer's address, for messages and logs. */
  readonly remote: string
  /** With TLS: the DNS and URI names in the other side's certificate, or the name of its key. Never empty. */
  readonly peerNames?: readonly string[] | undefined
  /** On an accepted connection of a real network: when the other side's certificate expires, by the wall clock. */
  readonly peerValidUntilMs?: number | undefined
  /**
   * Installs the receiver, once; bytes that came earlier are kept for it. Exactly one of `ended` and
   * `failed` is called last, unless this side called `destroy`.
   */
  receive(receiver: StreamReceiver): void
  /**
   * Sends bytes in order. The stream takes ownership of them, so do not change them. Delivery is never confirmed. After `end`,
   * `destroy` or a failure, the bytes are dropped.
   * @returns `false` when more than `streamHighWaterBytes` are buffered. Wait for `drained` before writing more.
   */
  write(bytes: Uint8Array): boolean
  /** Resolves when the buffer is below the high-water mark again, or the stream is over. */
  drained(): Promise<void>
  /** Pauses (`true`) or resumes reading, for backpressure. */
  pause(paused: boolean): void
  /** Sends the rest, then tells the other side that no more will come. */
  end(): void
  /** Closes the stream at once and discards unsent bytes. Safe to repeat. */
  destroy(): void
}

export interface StreamReceiver {
  /** Called with the bytes that have arrived. */
  data(bytes: Uint8Array): void
  /** The other side closed the connection gracefully. */
  ended(): void
  /** The connection broke: reset, unreachable, or this side's own send failed. */
  failed(error: Error): void
}

/** How many unsent bytes a stream buffers before `write` returns `false`. */
export const streamHighWaterBytes: number = 1_048_576

export interface Datagram {
  readonly bytes: Uint8Array
  readonly source: string
}

export interface DatagramSocket {
  readonly address: string
  /** Sends without any confirmation. */
  send(target: string, bytes: Uint8Array): void
  /** Closes the socket. */
  close(): Promise<void>
}
