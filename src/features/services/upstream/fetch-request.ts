/**
 * Reads the arguments of `fetch`. Of a URL only the path and the query are used, so no input can choose the server.
 */
import { errorMessage } from '../../../core/errors/describe-error.ts'
import { InvalidArgumentError } from '../../../core/errors/errors.ts'
import { requireOneOf, shownValue } from '../../../core/options/arguments.ts'
import type { OutgoingRequest } from '../../../core/runtime/http/client.ts'
import type { RandomSource } from '../../../core/runtime/random.ts'
import { requireHost } from '../gateway/route-options.ts'

export interface FetchRequest extends OutgoingRequest {
  /** The host in the caller's URL. It only identifies redirects that stay in the service. */
  readonly namedHost: string
  /** The endpoint that a redirect has named. */
  readonly namedAddress?: string | undefined
  readonly redirect: string
  /** The body is that of a `Request` which was made from text, bytes or a form. */
  readonly hasFiniteStream: boolean
}

type Body = OutgoingRequest['body']

const placeholder = 'http://upstream.invalid'
const connectionHeaders = /^(?:connection|keep-alive|transfer-encoding|upgrade|expect|trailer)$/
const defaultHeaders = { accept: '*/*', 'accept-encoding': 'gzip, deflate', 'user-agent': 'node' }
const readAheadBytesMax = 8 * 2 ** 20
const encoder = new TextEncoder()

/** Not `instanceof`, because libraries bring their own copies of these classes. */
const tagOf = (value: unknown): string => Object.prototype.toString.call(value).slice(8, -1)

export const isStream = (body: unknown): body is AsyncIterable<Uint8Array | string> =>
  typeof body === 'object' && body !== null && Symbol.asyncIterator in body

/** @throws {InvalidArgumentError} */
export function fetchRequest(
  context: {
    readonly service: string
    readonly isSecure: boolean
    readonly host: string | undefined
    readonly random: RandomSource
  },
  input: unknown,
  init: RequestInit,
): FetchRequest {
  try {
    const request = tagOf(input) === 'Request' ? (input as Request) : undefined
    const url = urlOf(request?.url ?? input, context.isSecure)
    const method = String(init.method ?? request?.method ?? 'GET').toUpperCase()
    if (!/^(?!(?:CONNECT|TRACE|TRACK)$)[\w!#$%&'*+.^`|~-]+$/.test(method)) {
      throw new TypeError(`method is ${shownValue(method)}; expected one such as GET`)
    }
    const redirect = init.redirect ?? request?.redirect ?? 'follow'
    requireOneOf('redirect', redirect, ['follow', 'manual', 'error'])
    if (init.integrity || request?.integrity)
      throw new TypeError('integrity is not checked; hash the body instead')
    const { host: given, ...headers } = headersOf(init.headers ?? request?.headers)
    // A `Request` that a server has received names that server.
    const host = init.headers === undefined ? undefined : given
    if (host !== undefined) requireHost('the header "host"', host)
    const inherited = (init.body ?? null) === null && request?.body ? request : undefined
    if (inherited?.bodyUsed) throw new TypeError('the body has already been read')
    const finite = inherited && finiteBodyOf(inherited)
    const [body, type] = bodyOf(finite ?? inherited?.body ?? init.body, context.random)
    if (body !== undefined && (method === 'GET' || method === 'HEAD'))
      throw new TypeError(`a ${method} request cannot have a body`)
    if (type) headers['content-type'] ??= type
    return {
      method,
      target: url.pathname + url.search,
      host: host ?? context.host,
      headers: withFraming(headers, method, body),
      body,
      signal: (init.signal === undefined ? request?.signal : init.signal) ?? undefined,
      isRedirected: false,
      namedHost: url.host,
      redirect,
      hasFiniteStream: finite !== undefined,
    }
  } catch (cause) {
    throw new InvalidArgumentError(
      `fetch() of the upstream "${context.service}": ${errorMessage(cause)}`,
      { cause },
    )
  }
}

function urlOf(input: unknown, isSecure: boolean): URL {
  if (typeof input !== 'string' && tagOf(input) !== 'URL') {
    throw new TypeError(`the input is ${shownValue(input)}; expected a path, a URL or a Request`)
  }
  const text = String(input)
  if (text.startsWith('/')) return new URL(placeholder + text)
  if (!URL.canParse(text)) return new URL(`${placeholder}/${text}`)
  const url = new URL(text)
  if (!/^https?:$/.test(url.protocol)) throw new TypeError('the URL is neither http nor https')
  if (url.username || url.password)
    throw new TypeError('the URL has credentials; send an authorization header instead')
  if (url.protocol === 'https:' && !isSecure)
    throw new TypeError(
      'the URL is https, but the request would not be encrypted; give the upstream the option tls',
    )
  return url
}

/** The error of `Headers` quotes an invalid value, which may be a credential. */
function parseHeaders(given: RequestInit['headers']): Headers {
  try {
    return new Headers(given)
  } catch (error) {
    if (!errorMessage(error).includes('invalid header value')) throw error
  }
  throw new TypeError('the value of a header has a line break or a null character')
}

function headersOf(given: RequestInit['headers']): Record<string, string> {
  const headers: Record<string, string> = { ...defaultHeaders }
  if (given === undefined) return headers
  const parsed = parseHeaders(given)
  // A part of a compressed body cannot be decoded.
  if (parsed.has('range')) headers['accept-encoding'] = 'identity'
  for (const [name, value] of parsed) {
    if ((name === 'content-length' ? /\D|^$/ : /[^\t -~\x80-\xff]/).test(value))
      throw new TypeError(`the header "${name}" has an invalid value`)
    if (!connectionHeaders.test(name)) headers[name] = value
  }
  return headers
}

function withFraming(
  given: OutgoingRequest['headers'],
  method: string,
  body: Body,
): OutgoingRequest['headers'] {
  const {
    'content-length': length,
    'transfer-encoding': _,
    ...headers
  }: Record<string, string> = given
  if (isStream(body)) headers[length ? 'content-length' : 'transfer-encoding'] = length ?? 'chunked'
  else if (method !== 'GET' && method !== 'HEAD') {
    headers['content-length'] = String(ArrayBuffer.isView(body) ? body.length : (body?.size ?? 0))
  }
  return headers
}

/** Bytes are copied, because the caller may change them after the call. */
function bodyOf(given: unknown, random: RandomSource): readonly [Body, type?: string] {
  if (given === undefined || given === null) return [undefined]
  if (ArrayBuffer.isView(given))
    return [new Uint8Array(given.buffer, given.byteOffset, given.byteLength).slice()]
  if ((given as ReadableStream).locked) throw new TypeError('the body is already being read')
  // The constructor rejects a stream that has been read from.
  if (given instanceof ReadableStream) return [new Response(given).body ?? undefined]
  if ((given as { readableDidRead?: boolean }).readableDidRead)
    throw new TypeError('the body has already been read')
  if (isStream(given)) {
    // A Node stream can fail before the upload begins, which then gets the error.
    const emitter = given as { on?(name: 'error', listener: () => void): void }
    emitter.on?.('error', () => {})
    return [given]
  }
  switch (tagOf(given)) {
    case 'ArrayBuffer':
      return [new Uint8Array(given as ArrayBuffer).slice()]
    case 'Blob':
    case 'File':
      return [given as Blob, (given as Blob).type]
    case 'FormData':
      return multipart(given as FormData, `holdfast-${random.id('form-boundary')}`)
    case 'URLSearchParams':
      return [encoder.encode(String(given)), 'application/x-www-form-urlencoded;charset=UTF-8']
    default:
      return [encoder.encode(String(given)), 'text/plain;charset=UTF-8']
  }
}

/** As a blob, a form has a length and can be sent again, and its files stay on disk (RFC 7578). */
function multipart(form: FormData, boundary: string): readonly [Blob, string] {
  const withCrlf = (text: string): string => text.replace(/\r\n?|\n/g, '\r\n')
  const quoted = (text: string): string => `"${text.replace(/["\r\n]/g, encodeURIComponent)}"`
  const parts = [...form].flatMap(([name, value]) => {
    const head = `--${boundary}\r\nContent-Disposition: form-data; name=${quoted(withCrlf(name))}`
    if (typeof value === 'string') return [`${head}\r\n\r\n${withCrlf(value)}\r\n`]
    const type = value.type || 'application/octet-stream'
    return [
      `${head}; filename=${quoted(value.name)}\r\nContent-Type: ${type}\r\n\r\n`,
      value,
      '\r\n',
    ]
  })
  return [new Blob([...parts, `--${boundary}--\r\n`]), `multipart/form-data; boundary=${boundary}`]
}

/** A `Request` shows every body as a stream. The Fetch standard allows `no-cors` only if it was not made from one. */
function finiteBodyOf(request: Request): ReadableStream | undefined {
  try {
    return new Request(request, { method: 'POST', mode: 'no-cors', signal: null }).body ?? undefined
  } catch {
    return undefined
  }
}

/** Reads a finite stream, so that it has a length and can be sent again. A long one stays a stream. */
export async function withBufferedBody(request: FetchRequest): Promise<FetchRequest> {
  const rest = (request.body as AsyncIterable<Uint8Array<ArrayBuffer>>)[Symbol.asyncIterator]()
  const chunks: Uint8Array<ArrayBuffer>[] = []
  // Text and bytes come as one chunk, and are in memory already.
  for (let sizeBytes = 0; sizeBytes <= readAheadBytesMax || chunks.length < 2;) {
    const { done, value } = await rest.next()
    if (done) {
      const body = chunks.length === 1 ? chunks[0] : new Blob(chunks)
      return { ...request, body, headers: withFraming(request.headers, request.method, body) }
    }
    chunks.push(value)
    sizeBytes += value.length
  }
  async function* whole(): AsyncGenerator<Uint8Array> {
    yield* chunks.splice(0)
    yield* { [Symbol.asyncIterator]: () => rest }
  }
  return { ...request, body: whole() }
}
