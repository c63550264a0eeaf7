/**
 * The network as Holdfast sees it: ordered byte streams that can break at any moment, and datagrams
 * that may be lost, doubled or reordered. Nothing here promises that the other side exists.
 *
 * An address is `host:port`. A listener may ask for port 0 and reads the real one from `address`.
 */
import type {
  HttpServer,
  HttpServerOptions,
  HttpUpstream,
  UpstreamOptions,
} from './http/exchange.ts'
import type { NetworkTls } from './tls/credentials.ts'

export interface Network {
  /** @throws {ConfigurationError} the address is taken or not ours, or the own certificates are of no use. */
  listen(
    address: string,
    accept: (stream: ByteStream) => void,
    options?: ListenOptions,
  ): Promise<Listener>
  /**
   * With `tls` it resolves when both sides have accepted each other, so nothing was sent if it fails.
   * @throws {UnavailableError} refused, unreachable, no answer within `timeoutMs`, or a certificate was not accepted.
   * @throws {ConfigurationError} the own certificates are of no use, or the pre-shared key was refused.
   */
  connect(address: string, options: StreamOptions): Promise<ByteStream>
  /** Datagrams of at most 65_507 bytes. @throws {ConfigurationError} the address is taken. */
  bind(address: string, receive: (datagram: Datagram) => void): Promise<DatagramSocket>
  /**
   * Asks the name servers of this machine. Names are taken as they are: no search domains, no `hosts` file.
   * @throws {UnavailableError} none of them could say: what was known before may still hold.
   */
  resolve<Type extends keyof RecordsByType>(
    name: string,
    type: Type,
    options: ConnectOptions,
  ): Promise<NameAnswer<RecordsByType[Type]>>
  /**
   * One HTTP request on a connection of its own. Follows no redirect, and keeps the body of the answer only on request.
   * @throws {UnavailableError} nothing was asked: no connection, or a certificate that is not valid for the host.
   * @throws {OutcomeUnknownError} it was sent, and no answer came in time, or before `signal` aborted.
   */
  request(request: HttpRequest): Promise<HttpAnswer>
  /** Absent in the simulator. @throws {ConfigurationError} the address is taken, or the certificate is of no use. */
  readonly serveHttp?: (options: HttpServerOptions) => Promise<HttpServer>
  /** For `serveHttp`, and absent with it. @throws {ConfigurationError} the certificate or the key is of no use. */
  readonly httpUpstream?: (options: UpstreamOptions) => Promise<HttpUpstream>
}

export interface HttpRequest extends ConnectOptions {
  readonly method: 'GET' | 'POST'
  /** With `https:` the certificate must be valid for its host. */
  readonly url: string
  /** Where to connect, whatever name servers say by now: an IP address, IPv6 without brackets. Or the host of `url`. */
  readonly address: string
  /** Names in lower case. */
  readonly headers: Readonly<Record<string, string>>
  readonly body?: string
  /** Waits for the body of the answer, within `timeoutMs`, and keeps about this much of it. */
  readonly answerBytesMax?: number
}

export interface HttpAnswer {
  readonly status: number
  /** Names in lower case. */
  readonly headers: Readonly<Record<string, string>>
  /** Only with `answerBytesMax`. */
  readonly body?: Uint8Array
}

export interface NameAnswer<NameRecord> {
  /** Empty: there is no such name, or no such record of it. */
  readonly records: readonly NameRecord[]
  /** How long the answer holds, also an empty one. */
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
  /** Only peers that have proven who they are reach `accept`. */
  readonly tls?: NetworkTls | undefined
  /** A handshake failed. */
  readonly refused?: (remote: string, error: Error) => void
}

export interface Listener {
  readonly address: string
  /** Stops accepting. Streams already accepted live on. */
  close(): Promise<void>
}

export interface ByteStream {
  /** The other side's address, for people. */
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
   * Sends bytes in order. The bytes are the stream's from now on: do not change them.
   * @returns `false` when more than `highWaterBytes` wait to leave: stop, and go on after `drained`.
   * Nothing is said about arrival, ever. After `end`, `destroy` or failure, the bytes are dropped.
   */
  write(bytes: Uint8Array): boolean
  /** Resolves when the buffer is below the high-water mark again, or the stream is over. */
  drained(): Promise<void>
  /** Asks the sender to stop for a while (`true`) or to go on: backpressure. */
  pause(paused: boolean): void
  /** Sends the rest, then tells the other side that no more will come. */
  end(): void
  /** Gives up at once; what was not sent is lost. Safe to repeat. */
  destroy(): void
}

export interface StreamReceiver {
  data(bytes: Uint8Array): void
  /** The other side closed the connection gracefully. */
  ended(): void
  /** The connection broke: reset, unreachable, or this side's own send failed. */
  failed(error: Error): void
}

/** How many unsent bytes a stream holds before `write` answers `false`. */
export const streamHighWaterBytes: number = 1_048_576

export interface Datagram {
  readonly bytes: Uint8Array
  readonly source: string
}

export interface DatagramSocket {
  readonly address: string
  /** Sends and forgets. */
  send(target: string, bytes: Uint8Array): void
  close(): Promise<void>
}
