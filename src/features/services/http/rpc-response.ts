/**
 * Reads the status of an RPC from a response as it passes. It comes after HTTP status 200: in the trailers or the only headers
 * of gRPC, and in the last message of gRPC-Web and of a Connect stream. Other messages are skipped, not copied.
 */
import type {
  Decompress,
  HttpExchange,
  ResponseHeaders,
  ResponseReader,
} from '../../../core/runtime/http/exchange.ts'
import {
  grpcStatusNames,
  type ResponseResult,
  resultOfGrpcStatus,
  resultOfHttpStatus,
} from './response-result.ts'

type Request = Pick<HttpExchange, 'header'>

const framedType = /^application\/(grpc-web-text|grpc-web|grpc|connect)(?:[+;]|$)/i
const codes = { ok: 0, unknown: 2, unimplemented: 12, internal: 13 }
const unitsMs: Readonly<Record<string, number>> = {
  H: 3.6e6,
  M: 6e4,
  S: 1e3,
  m: 1,
  u: 1e-3,
  n: 1e-6,
}
/** Of a longer last message, only the start is read. */
const lastBytesMax = 65_536

export function isRpc(request: Request): boolean {
  return (
    framedType.test(request.header('content-type') ?? '') ||
    request.header('connect-protocol-version') !== undefined
  )
}

/** The timeout that the caller has sent, or `NaN`. */
export function rpcTimeoutMs(request: Request): number {
  const [, amount, unit = ''] = /^(\d+)(.)$/.exec(request.header('grpc-timeout') ?? '') ?? []
  return Number(amount ?? request.header('connect-timeout-ms')) * (unitsMs[unit] ?? 1)
}

export class RpcResponse implements ResponseReader {
  /** `undefined` until the status has arrived. */
  result: ResponseResult | undefined
  hasBody = false
  readonly #protocol: string | undefined
  readonly #decompress: (bytes: Uint8Array) => Uint8Array | undefined
  /**
   * A chunk can end anywhere in a message, so these fields carry the position to the next `read`. Each message has a prefix of
   * five bytes: one of flags, and a big-endian length. This counts the bytes of the current prefix that have been read.
   */
  #prefixBytes = 0
  /** 0x01: compressed. The last message has 0x02 in Connect, and 0x80 in gRPC-Web. */
  #flags = 0
  /** The length so far while the prefix is read, and then the bytes of the message that are still to come. */
  #leftBytes = 0
  /** The body of the last message, so far. */
  readonly #last: number[] = []
  /** For `grpc-web-text`: up to three characters that do not yet make a group of four. */
  #base64 = ''

  constructor(status: number, headers: Readonly<ResponseHeaders>, decompress: Decompress) {
    const type = String(headers['content-type'])
    const encoding = String(headers['connect-content-encoding'] ?? headers['grpc-encoding'])
    this.#decompress = (bytes) => decompress(encoding, bytes)
    this.#protocol = framedType.exec(type)?.[1]?.toLowerCase()
    const isEncoded = (headers['content-encoding'] ?? 'identity') !== 'identity'
    if (headers['grpc-status'] !== undefined) this.end(headers)
    // A Connect handler's own "not found" is JSON. Any other 404 means that the method is missing.
    else if (status === 404 && !type.startsWith('application/json')) {
      this.result = resultOfGrpcStatus(codes.unimplemented)
    } else if (status !== 200 || this.#protocol === undefined || isEncoded) {
      this.result = resultOfHttpStatus(status)
    }
  }

  read(chunk: Uint8Array): void {
    this.hasBody = true
    if (this.result !== undefined || this.#protocol === 'grpc') return
    const bytes = this.#protocol === 'grpc-web-text' ? this.#fromBase64(chunk) : chunk
    for (let at = 0; at < bytes.length && this.result === undefined;) {
      if (this.#prefixBytes < 5) {
        const byte = bytes[at++] ?? 0
        if (this.#prefixBytes++ === 0) this.#flags = byte
        else this.#leftBytes = this.#leftBytes * 256 + byte
        if (this.#prefixBytes < 5) continue
      }
      const isLast = (this.#flags & (this.#protocol === 'connect' ? 0x02 : 0x80)) !== 0
      const part = bytes.subarray(at, at + this.#leftBytes)
      if (isLast)
        for (const byte of part.subarray(0, lastBytesMax - this.#last.length)) this.#last.push(byte)
      at += part.length
      this.#leftBytes -= part.length
      if (this.#leftBytes > 0) return
      this.#prefixBytes = 0
      if (isLast) this.result = resultOfGrpcStatus(this.#statusOfLast())
    }
  }

  /** A response that ends without a status was cut off. */
  end(trailers: Readonly<ResponseHeaders> | undefined): void {
    this.result ??= resultOfGrpcStatus(Number(trailers?.['grpc-status'] ?? codes.internal))
  }

  #statusOfLast(): number {
    const sent = Uint8Array.from(this.#last)
    const bytes = this.#flags & 0x01 ? this.#decompress(sent) : sent
    // The client may know a compression that this runtime lacks.
    if (bytes === undefined) return codes.ok
    const text = new TextDecoder().decode(bytes)
    if (this.#protocol !== 'connect') return Number(/^grpc-status:\s*(\d+)/im.exec(text)?.[1])
    try {
      const { error } = JSON.parse(text)
      if (!error) return codes.ok
      return grpcStatusNames.indexOf(error.code.replace('canceled', 'cancelled').toUpperCase())
    } catch {
      return codes.unknown
    }
  }

  /**
   * The server encodes each write separately, so padding can occur in the middle. `atob` rejects that, and gets one piece at a
   * time.
   */
  #fromBase64(chunk: Uint8Array): Uint8Array {
    const text = this.#base64 + new TextDecoder().decode(chunk)
    const end = text.length - (text.length % 4)
    this.#base64 = text.slice(end)
    try {
      const binary = text.slice(0, end).replace(/[^=]+=*/g, (piece) => atob(piece))
      return new Uint8Array(binary.length).map((_, at) => binary.charCodeAt(at))
    } catch {
      this.end(undefined)
      return new Uint8Array()
    }
  }
}
