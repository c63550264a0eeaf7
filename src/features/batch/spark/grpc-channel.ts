/**
 * One gRPC connection to Spark Connect, over `node:http2`. A call sends its messages and then reads a stream of them, no faster than
 * its caller does.
 */
import { type ClientHttp2Session, type ClientHttp2Stream, connect, constants } from 'node:http2'
import { errorMessage } from '../../../core/errors/describe-error.ts'
import { ConfigurationError, InvalidArgumentError } from '../../../core/errors/errors.ts'
import { type ClientTls, loadTls, type Reloadable } from '../../../core/runtime/tls/credentials.ts'
import { CallFailure, grpcCodes } from './spark-errors.ts'
import { expectedToken, isToken, type SparkUrl } from './spark-url.ts'

export interface ChannelOptions extends Pick<SparkUrl, 'address' | 'headers' | 'messageBytesMax'> {
  readonly isSecure: boolean
  readonly tls: ClientTls | undefined
  readonly token: Reloadable<string> | undefined
  /** The longest wait for a connection, or for the next bytes of a call. */
  readonly silenceMs: number
}

type Request = Uint8Array | Generator<Uint8Array>

export interface Channel {
  /** @throws {CallFailure} also when the signal aborts. */
  call(method: string, request: Request, signal?: AbortSignal): AsyncGenerator<Uint8Array>
  close(): void
}

type Headers = Record<string, string | number | string[] | undefined>

/** Well below the 10 MB of sent responses that Spark keeps for a client that reattaches. */
const windowBytes = 2 ** 21
const prefixBytes = 5
const certificateProblem = /CERT|ISSUER|UNABLE_TO_VERIFY|ERR_(SSL|OSSL|TLS)_/

const unavailableFailure = (message: string, cause?: unknown) =>
  new CallFailure(grpcCodes.unavailable, message, { cause })

/** Resolves when the server has answered the HTTP/2 handshake. @throws {CallFailure} @throws {ConfigurationError} */
export async function openChannel(options: ChannelOptions, signal?: AbortSignal): Promise<Channel> {
  const { address, isSecure, silenceMs } = options
  const tls = options.tls && (await loadTls(options.tls, 'server'))
  let session: ClientHttp2Session | undefined
  let timer: NodeJS.Timeout | undefined
  let abort = (): void => {}
  try {
    signal?.throwIfAborted()
    const opened = connect(`${isSecure ? 'https' : 'http'}://${address}`, {
      ...tls,
      settings: { initialWindowSize: windowBytes },
    })
    session = opened
    await new Promise((resolve, reject) => {
      // The listener stays: later errors reach the calls through their streams.
      opened.on('error', reject).once('remoteSettings', resolve)
      opened.once('close', () => reject(new Error('it closed the connection')))
      timer = setTimeout(() => reject(new Error(`no answer in ${silenceMs} ms`)), silenceMs)
      abort = () => reject(signal?.reason)
      signal?.addEventListener('abort', abort)
    })
    // Larger than that of a stream, so a stream that is not read leaves room for the other calls.
    opened.setLocalWindowSize(2 * windowBytes)
    return {
      call: (method, request, callSignal) => call(opened, options, method, request, callSignal),
      close: () => opened.destroy(),
    }
  } catch (cause) {
    session?.destroy()
    const reason = errorMessage(cause)
    if (!certificateProblem.test(`${Object(cause).code}`)) throw unavailableFailure(reason, cause)
    throw new ConfigurationError(`TLS to Spark at ${address} failed: ${reason}`, { cause })
  } finally {
    clearTimeout(timer)
    signal?.removeEventListener('abort', abort)
  }
}

async function getAuthHeaders({ token }: ChannelOptions): Promise<Headers> {
  if (token === undefined) return {}
  let value: string
  try {
    value = typeof token === 'function' ? await token() : token
  } catch (cause) {
    throw unavailableFailure(`token of spark() threw: ${errorMessage(cause)}`, cause)
  }
  if (isToken(value)) return { authorization: `Bearer ${value}` }
  throw new ConfigurationError(`token of spark() gave no token; ${expectedToken}`)
}

async function* call(
  session: ClientHttp2Session,
  options: ChannelOptions,
  method: string,
  request: Request,
  signal: AbortSignal | undefined,
): AsyncGenerator<Uint8Array> {
  const headers = {
    ...options.headers,
    ...(await getAuthHeaders(options)),
    ':method': 'POST',
    ':path': `/spark.connect.SparkConnectService/${method}`,
    'content-type': 'application/grpc',
    te: 'trailers',
  }
  let stream: ClientHttp2Stream
  try {
    signal?.throwIfAborted()
    stream = session.request(headers, signal && { signal })
  } catch (cause) {
    throw Object.assign(unavailableFailure(errorMessage(cause), cause), { isUnsent: true })
  }
  const response: Headers = {}
  const onHeaders = (received: Headers) => Object.assign(response, received)
  // Errors are thrown by the iterator below.
  stream
    .on('response', onHeaders)
    .on('trailers', onHeaders)
    .on('error', () => {})
  const decode = createMessageDecoder(options.messageBytesMax)
  try {
    if (request instanceof Uint8Array) stream.end(frame(request))
    else await writeMessages(stream, request, options.silenceMs)
    for await (const chunk of readChunks(stream, options.silenceMs)) {
      if (!`${response['content-type']}`.startsWith('application/grpc')) break
      yield* decode(chunk)
    }
  } finally {
    if (!stream.destroyed) stream.close(constants.NGHTTP2_CANCEL)
    stream.destroy()
  }
  if (response['grpc-status'] !== '0') throw toCallFailure(response)
}

function frame(message: Uint8Array): Buffer {
  const prefix = Buffer.alloc(prefixBytes)
  prefix.writeUInt32BE(message.length, 1)
  return Buffer.concat([prefix, message])
}

/** Stops early if the server has ended the call or the stream is closed. The reader then learns why. */
async function writeMessages(
  stream: ClientHttp2Stream,
  messages: Iterable<Uint8Array>,
  silenceMs: number,
): Promise<void> {
  let isStopped = false
  let proceed = (): void => {}
  const stop = (): void => {
    isStopped = true
    proceed()
  }
  stream.once('close', stop).once('trailers', stop)
  stream.once('response', (headers) => 'grpc-status' in headers && stop())
  for (const message of messages) {
    if (isStopped) break
    const written = new Promise<void>((resolve) => {
      proceed = resolve
      stream.write(frame(message), () => resolve())
    })
    await limitSilence(written, silenceMs)
  }
  stream.end()
}

function limitSilence<Result>(work: Promise<Result>, silenceMs: number): Promise<Result> {
  let timer: NodeJS.Timeout | undefined
  const silence = new Promise<never>((_, reject) => {
    const failure = () =>
      Object.assign(unavailableFailure(`no answer in ${silenceMs} ms`), { isSilence: true })
    timer = setTimeout(() => reject(failure()), silenceMs)
  })
  return Promise.race([work, silence]).finally(() => clearTimeout(timer))
}

async function* readChunks(stream: ClientHttp2Stream, silenceMs: number): AsyncGenerator<Buffer> {
  const chunks = stream[Symbol.asyncIterator]()
  for (;;) {
    const next = chunks.next().catch((cause: unknown) => {
      throw unavailableFailure(errorMessage(cause), cause)
    })
    const { done, value } = await limitSilence(next, silenceMs)
    if (done) return
    yield value
  }
}

/** Splits the stream into gRPC messages. Each starts with a compression flag, which is unused here, and its length. */
export function createMessageDecoder(bytesMax: number): (chunk: Buffer) => Generator<Uint8Array> {
  let chunks: Buffer[] = []
  let length = 0
  /**
   * How many bytes complete the next prefix or message. The chunks are joined only then, so a large message is copied
   * once.
   */
  let needed = prefixBytes
  return function* take(chunk) {
    chunks.push(chunk)
    length += chunk.length
    if (length < needed) return
    let rest = Buffer.concat(chunks)
    for (needed = prefixBytes; rest.length >= needed; needed = prefixBytes) {
      const size = rest.readUInt32BE(1)
      if (size > bytesMax) {
        throw new InvalidArgumentError(
          `Spark sent a message of ${size} bytes; expected at most ${bytesMax}: raise grpc_max_message_size in the URL`,
        )
      }
      needed += size
      if (rest.length < needed) break
      yield rest.subarray(prefixBytes, needed)
      rest = rest.subarray(needed)
    }
    chunks = [rest]
    length = rest.length
  }
}

/** Without a gRPC status, a proxy has answered or the stream broke. gRPC specifies what each HTTP status then means. */
function toCallFailure(response: Headers): CallFailure {
  const { 'grpc-status': code, 'grpc-message': encoded = '', ':status': status = 200 } = response
  if (code === undefined) {
    if (status === 200) return unavailableFailure('the connection was lost')
    const { unauthenticated, permissionDenied, unimplemented, unavailable } = grpcCodes
    const codes: Headers = { 401: unauthenticated, 403: permissionDenied, 404: unimplemented }
    return new CallFailure(Number(codes[`${status}`] ?? unavailable), `HTTP status ${status}`)
  }
  const message = `${encoded}`.replace(/(%[\da-f]{2})+/gi, (bytes) =>
    Buffer.from(bytes.replaceAll('%', ''), 'hex').toString(),
  )
  const details = Buffer.from(`${response['grpc-status-details-bin'] ?? ''}`, 'base64')
  return new CallFailure(Number(code), message, { details })
}
