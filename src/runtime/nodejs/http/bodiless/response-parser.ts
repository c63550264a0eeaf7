/**
 * Node's own HTTP parser (llhttp) for responses, without the streams and events of `node:http` around it. Its interface is
 * undocumented, so it is used only on the releases of Node on which the tests compare it with `node:http`.
 */
import type { IncomingHttpHeaders } from 'node:http'
import process from 'node:process'
import type { ResponseHead } from '../forwarded-request.ts'

interface NativeParser {
  [callback: number]: unknown
  /** With a size of 0, the limit of the process holds. With flags of 0, parsing is strict. */
  initialize(type: number, resource: object, headBytesMax: number, lenientFlags: number): void
  execute(chunk: Buffer): number | Error
  finish(): Error | undefined
  close(): void
}

type Callback = 'MessageBegin' | 'Headers' | 'HeadersComplete' | 'Body' | 'MessageComplete'

export interface ParserLibrary extends Readonly<Record<`kOn${Callback}` | 'RESPONSE', number>> {
  new (): NativeParser
}

const testedReleases = /^(20|22|24)\./

/** `undefined` on any other runtime, where `node:http` sends every request. */
export function parserLibrary(): ParserLibrary | undefined {
  const { node, bun, deno } = process.versions
  if (bun !== undefined || deno !== undefined || !testedReleases.test(node)) return undefined
  const common = process.getBuiltinModule?.('_http_common') as { HTTPParser?: ParserLibrary }
  return common?.HTTPParser
}

/** Of these, `node:http` keeps the first value. It joins the values of the others. */
const singletons: ReadonlySet<string> = new Set([
  ...['age', 'authorization', 'content-length', 'content-type', 'etag', 'expires', 'from', 'host'],
  ...['if-modified-since', 'if-unmodified-since', 'last-modified', 'location', 'max-forwards'],
  ...['proxy-authorization', 'referer', 'retry-after', 'server', 'user-agent'],
])

/** @param fields names and values in turn. */
function tableOf(fields: readonly string[]): IncomingHttpHeaders {
  const table: IncomingHttpHeaders = {}
  for (let at = 0; at < fields.length; at += 2) {
    const name = (fields[at] as string).toLowerCase()
    const value = fields[at + 1] as string
    const earlier = table[name]
    if (name === 'set-cookie') table[name] = [...(table[name] ?? []), value]
    else if (typeof earlier !== 'string') table[name] = value
    else if (!singletons.has(name))
      table[name] = `${earlier}${name === 'cookie' ? ';' : ','} ${value}`
  }
  return table
}

/** What has been parsed of one response. The caller takes `chunks` out as it passes them on. */
export class ParsedResponse {
  head: ResponseHead | undefined
  readonly chunks: Buffer[] = []
  trailers: IncomingHttpHeaders | undefined
  isComplete = false
  /** The endpoint keeps the connection open, and nothing has followed the response. */
  keepsAlive = false
}

/** One for each connection. The native callbacks only record, so no other code runs inside the parser. */
export class ResponseParser {
  readonly #native: NativeParser
  readonly #type: number
  #response = new ParsedResponse()
  #isToHead = false
  /** Long heads and all trailers come in parts. */
  #fields: string[] = []

  constructor(library: ParserLibrary) {
    const native = new library()
    this.#native = native
    this.#type = library.RESPONSE
    native[library.kOnMessageBegin] = () => {
      this.#response.keepsAlive = false
    }
    native[library.kOnHeaders] = (fields: string[]) => void this.#fields.push(...fields)
    native[library.kOnHeadersComplete] = this.#onHead.bind(this)
    native[library.kOnBody] = (chunk: Buffer) => {
      if (!this.#response.isComplete) this.#response.chunks.push(chunk)
    }
    native[library.kOnMessageComplete] = () => {
      const response = this.#response
      if (response.head === undefined || response.isComplete) return
      response.isComplete = true
      if (this.#fields.length > 0) response.trailers = tableOf(this.#fields)
    }
  }

  /** @param isToHead it answers a HEAD request, so it has no body whatever its headers say. */
  expect(isToHead: boolean): ParsedResponse {
    this.#native.initialize(this.#type, {}, 0, 0)
    this.#response = new ParsedResponse()
    this.#isToHead = isToHead
    this.#fields = []
    return this.#response
  }

  /** @param chunk `undefined` at the end of the connection. @returns why the bytes are not HTTP. */
  parse(chunk: Buffer | undefined): Error | undefined {
    const result = chunk === undefined ? this.#native.finish() : this.#native.execute(chunk)
    if (typeof result === 'number') return undefined
    this.#response.keepsAlive = false
    const { reason } = (result ?? {}) as { readonly reason?: string }
    return result && new Error(`Parse Error: ${reason}`, { cause: result })
  }

  /** Frees the native parser, which the garbage collector does not. */
  close(): void {
    this.#native.close()
  }

  /** @returns 1 if no body follows, otherwise 0. */
  #onHead(
    _major: number,
    _minor: number,
    fields: string[] | undefined,
    _method: unknown,
    _url: unknown,
    status: number,
    _reason: unknown,
    _isUpgrade: boolean,
    keepsAlive: boolean,
  ): number {
    const response = this.#response
    const all = fields ?? this.#fields
    this.#fields = []
    const isInterim = status >= 100 && status < 200 && status !== 101
    if (isInterim || response.isComplete) return 1
    response.head = { status, headers: tableOf(all) }
    response.keepsAlive = keepsAlive
    return this.#isToHead || status === 304 ? 1 : 0
  }
}
