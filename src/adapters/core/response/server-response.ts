/**
 * Response interception for `node:http`. Express, Fastify and NestJS all end in `writeHead`, `write` and `end`, so
 * these are replaced on the one response that is held back or already answered.
 */
import type { OutgoingHttpHeaders, ServerResponse } from 'node:http'
import { bodyBytesMax, type Reply, representationHeaders } from '../exchange.ts'

export interface BufferedResponse {
  readonly reply: Promise<Reply | 'too-large'>
  /** Lets the response be written again. */
  release(): void
}

/** @param before the headers that earlier middleware has set: they are not the handler's. */
export function bufferResponse(
  response: ServerResponse,
  before: OutgoingHttpHeaders,
): BufferedResponse {
  const { writeHead, flushHeaders, write, end } = response
  const chunks: Uint8Array[] = []
  let sizeBytes = 0
  const reply = new Promise<Reply | 'too-large'>((resolve) => {
    function collect(...values: unknown[]): true {
      const [chunk, encoding] = values
      if (typeof chunk === 'string' || chunk instanceof Uint8Array) {
        const code = typeof encoding === 'string' ? (encoding as BufferEncoding) : 'utf8'
        const bytes = typeof chunk === 'string' ? Buffer.from(chunk, code) : Buffer.from(chunk)
        sizeBytes += bytes.length
        if (sizeBytes > bodyBytesMax) resolve('too-large')
        else chunks.push(bytes)
      }
      return acknowledge(...values)
    }
    Object.assign(response, {
      flushHeaders() {},
      write: collect,
      writeHead(status: number, ...rest: unknown[]) {
        response.statusCode = status
        setHeadHeaders(response, rest)
        return response
      },
      end(...values: unknown[]) {
        collect(...values)
        const handlerHeaders = Object.entries(response.getHeaders())
          .filter(([name, value]) => String(value) !== String(before[name]))
          .map(([name, value]) => [name, Array.isArray(value) ? value : String(value)])
        resolve({
          status: response.statusCode,
          headers: Object.fromEntries(handlerHeaders),
          body: Buffer.concat(chunks),
        })
        return response
      },
    })
  })
  return { reply, release: () => Object.assign(response, { writeHead, flushHeaders, write, end }) }
}

/** Sends the reply. What a handler writes afterwards is dropped, where Node would throw at it. */
export function sendInstead(
  response: ServerResponse,
  reply: Reply,
  before: OutgoingHttpHeaders,
): void {
  const { status, body } = reply
  setHeaders(response, before)
  for (const name of representationHeaders) response.removeHeader(name)
  setHeaders(response, reply.headers)
  response.removeHeader('transfer-encoding')
  if (status !== 204 && status !== 304) response.setHeader('content-length', body.length)
  response.writeHead(status)
  response.end(body)
  const ignore = (...values: unknown[]): ServerResponse => acknowledge(...values) && response
  for (const name of [
    'writeHead',
    'setHeader',
    'setHeaders',
    'appendHeader',
    'removeHeader',
    'end',
  ]) {
    Object.assign(response, { [name]: ignore })
  }
  response.write = acknowledge
  // Access logs read it later.
  Object.defineProperty(response, 'statusCode', { get: () => status, set() {} })
}

/** Sets the headers among the arguments of `writeHead`: an object, a flat list or a list of pairs. */
export function setHeadHeaders(response: ServerResponse, values: readonly unknown[]): void {
  const headers = values.find((value) => typeof value === 'object' && value !== null)
  if (!Array.isArray(headers)) return void setHeaders(response, { ...headers })
  const flat = Array.isArray(headers[0]) ? headers.flat() : headers
  for (let at = 0; at < flat.length; at += 2) response.removeHeader(flat[at])
  for (let at = 0; at < flat.length; at += 2) response.appendHeader(flat[at], flat[at + 1])
}

function setHeaders(response: ServerResponse, headers: OutgoingHttpHeaders): ServerResponse {
  for (const [name, value] of Object.entries(headers)) {
    if (value !== undefined) response.setHeader(name, value)
  }
  return response
}

function acknowledge(...values: unknown[]): true {
  const callback = values.at(-1)
  if (typeof callback === 'function') process.nextTick(callback)
  return true
}
