/**
 * Makes a function that takes a JSON POST mountable in any web framework.
 */
import { errorMessage } from '../../../core/errors/describe-error.ts'
import {
  type BodyChunks,
  readBody,
  requestChunks,
} from '../../../core/runtime/http/bounded-body.ts'
import { isNestingError, requireDepth, stringifyJson } from '../../../core/values/nesting.ts'
import { type Problem, problem, problemOf } from '../../services/http/problem.ts'
import { bodyBytesMax, fromBody, idHeader, isOversized, outcomeHeader } from './wire.ts'

export interface HttpEndpoint {
  /** For Hono, and other servers of the Fetch API. */
  readonly fetch: (request: Request) => Promise<Response>
  /** For `node:http`, Express, Fastify and NestJS, with or without a body parser. */
  readonly handle: (request: NodeRequest, response: NodeResponse) => Promise<void>
}

interface NodeRequest {
  readonly method?: string | undefined
  readonly url?: string | undefined
  readonly originalUrl?: string
  readonly headers: Readonly<Record<string, string | string[] | undefined>>
  readonly body?: unknown
  /** The underlying request in Fastify. */
  readonly raw?: unknown
}

type NodeResponse =
  | {
      readonly headersSent: boolean
      writeHead(status: number, headers: Record<string, string>): unknown
      end(body: Uint8Array): unknown
    }
  | {
      code(status: number): {
        headers(values: Record<string, string>): { send(body: string): unknown }
      }
    }

interface BodyStream {
  readonly readableEnded?: boolean
  iterator(options: { destroyOnReturn: boolean }): AsyncIterable<Uint8Array | string>
  resume(): unknown
}

export interface EndpointRequest {
  /** Includes the mount path. */
  readonly path: string
  readonly query: URLSearchParams
  /** Parsed JSON, or `undefined` for an empty body. */
  readonly body: unknown
  /** A body parser of the framework has read it, and may have rounded its integers. */
  readonly isPreparsed: boolean
  header(name: string): string | undefined
}

export interface EndpointResponse extends Partial<Pick<Problem, 'headers'>> {
  readonly status: number
  /** Sent as JSON. */
  readonly body: unknown
}

/** The text of a body, or what a body parser has made of it. */
type ReadBody = string | { readonly parsed: unknown } | typeof tooLarge

const tooLarge = Symbol('too large')
const encoder = new TextEncoder()
const decoder = new TextDecoder('utf-8', { fatal: true })

/**
 * Responds with 405, 413 or 400 to what is not a JSON POST within the limits of size and nesting.
 * @param serve what it throws becomes a problem document. It must report its own failures.
 */
export function httpEndpoint(
  serve: (request: EndpointRequest) => Promise<EndpointResponse>,
): HttpEndpoint {
  async function respond(
    method: string | undefined,
    url: string,
    header: EndpointRequest['header'],
    read: () => Promise<ReadBody>,
  ): Promise<EndpointResponse> {
    if (method !== 'POST') {
      const response = rejection(405, 'expected a POST request')
      return { ...response, headers: { ...response.headers, allow: 'POST' } }
    }
    let received: ReadBody
    let body: unknown
    try {
      received = Number(header('content-length')) > bodyBytesMax ? tooLarge : await read()
      if (received === tooLarge)
        return rejection(413, `the body has more than ${bodyBytesMax} bytes`)
      body =
        typeof received === 'string'
          ? fromBody(received, header(idHeader) !== undefined)
          : received.parsed
      requireDepth('the body', body)
    } catch (error) {
      if (isNestingError(error)) return rejection(400, errorMessage(error))
      return rejection(400, 'the body is not JSON in UTF-8, or middleware has consumed it')
    }
    const isPreparsed = typeof received !== 'string'
    const [, path = '', search] = /^(?:https?:\/\/[^/?]*)?([^?#]*)([^#]*)/.exec(url) ?? []
    return serve({ path, query: new URLSearchParams(search), body, isPreparsed, header }).catch(
      problemOf,
    )
  }
  return {
    async fetch(request) {
      const header = (name: string) => request.headers.get(name) ?? undefined
      const read = () =>
        request.bodyUsed
          ? request.json().then((parsed: unknown) => ({ parsed }))
          : readText(requestChunks(request.body))
      const { text, ...init } = serialize(await respond(request.method, request.url, header, read))
      return new Response(text, init)
    },
    async handle(request, response) {
      const header = (name: string) => request.headers[name]?.toString()
      const url = request.originalUrl ?? request.url ?? ''
      const { text, status, headers } = serialize(
        await respond(request.method, url, header, () => readNodeBody(request)),
      )
      if ('code' in response) await response.code(status).headers(headers).send(text)
      else if (!response.headersSent) {
        const bytes = encoder.encode(text)
        response.writeHead(status, { ...headers, 'content-length': String(bytes.length) })
        response.end(bytes)
      }
    },
  }
}

const rejection = (status: number, detail: string): Problem =>
  notApplied(problem(status, 'invalid-argument', 'invalid', detail))

export const notApplied = (response: Problem): Problem => ({
  ...response,
  headers: { ...response.headers, [outcomeHeader]: 'not-applied' },
})

/** DTM searches a whole body for these two words, so they are escaped where they are only data. */
function serialize({ status, headers, body }: EndpointResponse) {
  const text = JSON.stringify(body ?? null).replace(
    /(?<!"dtm_result":")(?:FAILURE|ONGOING)/g,
    (word) => `\\u00${word.charCodeAt(0).toString(16)}${word.slice(1)}`,
  )
  return { status, headers: { 'content-type': 'application/json', ...headers }, text }
}

async function readNodeBody(request: NodeRequest): Promise<ReadBody> {
  const { body, headers, raw } = request
  const stream = (raw ?? request) as BodyStream
  // The parsers of Express 4 leave `{}` for a body that they skip, so the stream tells whether one ran.
  if (stream.readableEnded === false && (raw === undefined || body === undefined)) {
    // The rest of an oversized body is discarded, so that the client gets to read the response.
    return readText(stream.iterator({ destroyOnReturn: false })).finally(() => stream.resume())
  }
  if (headers['content-length'] === '0') return ''
  if (body instanceof Uint8Array) return readText([body])
  // A text parser keeps every byte, whereas a parsed JSON string has lost its quotes.
  if (typeof body === 'string' && headers['content-encoding'] === undefined) {
    if (encoder.encode(body).length === Number(headers['content-length'])) return readText([body])
  }
  if (body !== undefined && /json/i.test(String(headers['content-type']))) {
    return isOversized(stringifyJson('the body', body) ?? '') ? tooLarge : { parsed: body }
  }
  if (typeof body === 'string') return readText([body])
  throw new SyntaxError('not JSON')
}

async function readText(chunks: BodyChunks): Promise<ReadBody> {
  const bytes = await readBody(chunks, bodyBytesMax)
  return bytes === 'too-large' ? tooLarge : decoder.decode(bytes)
}
