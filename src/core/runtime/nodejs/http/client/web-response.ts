/**
 * Turns a response of `node:http` into what `fetch` returns.
 */
import type { IncomingMessage } from 'node:http'
import { Duplex, pipeline, Readable } from 'node:stream'
import {
  constants,
  createBrotliDecompress,
  createGunzip,
  createInflate,
  createInflateRaw,
} from 'node:zlib'

/** Each coding multiplies what a few bytes can expand to. */
const codingsMax = 5
/** As in `fetch`, a body may be empty or lack its checksum. */
const lenient = { finishFlush: constants.Z_SYNC_FLUSH }

const decoders = new Map<string, () => Duplex>([
  ['gzip', () => createGunzip(lenient)],
  ['x-gzip', () => createGunzip(lenient)],
  ['deflate', () => Duplex.from(inflate)],
  ['br', () => createBrotliDecompress({ finishFlush: constants.BROTLI_OPERATION_FLUSH })],
])

/** Some servers omit the zlib header, whose first byte names the method 8 (RFC 9110, section 8.4.1.2). */
async function* inflate(source: AsyncIterable<Buffer>): AsyncGenerator<Buffer> {
  const rest = source[Symbol.asyncIterator]()
  const first = await rest.next()
  if (first.done) return
  const decoder =
    ((first.value[0] ?? 0) & 0x0f) === 8 ? createInflate(lenient) : createInflateRaw(lenient)
  decoder.write(first.value)
  yield* pipeline(Readable.from({ [Symbol.asyncIterator]: () => rest }), decoder, () => {})
}

/** A body with an unknown coding stays as it is. An error of any stage reaches the returned stream. */
export function decodedBody(message: IncomingMessage): Readable {
  const codings = message.headers['content-encoding']?.toLowerCase().split(',')
  if (codings === undefined) return message
  if (codings.length > codingsMax)
    throw new Error(`the response has ${codings.length} content codings`)
  const stages = codings.flatMap((coding) => decoders.get(coding.trim()) ?? [])
  if (stages.length < codings.length) return message
  return stages.reduceRight<Readable>(
    (source, create) => pipeline(source, create(), () => {}),
    message,
  )
}

export function webResponse(
  { statusCode: status = 0, statusMessage: statusText = '', rawHeaders }: IncomingMessage,
  body: ReadableStream | null,
  url: string,
  redirected: boolean,
): Response {
  const response = new Response(body, { status: Math.min(status, 599), statusText })
  const { headers } = response
  for (let at = 0; at < rawHeaders.length; at += 2)
    headers.append(rawHeaders[at] ?? '', rawHeaders[at + 1] ?? '')
  return withOrigin(response, { url, redirected, status })
}

/** The constructor cannot set these, nor a status above 599. */
function withOrigin(
  response: Response,
  { url, redirected, status }: Pick<Response, 'url' | 'redirected' | 'status'>,
): Response {
  return Object.defineProperties(response, {
    url: { value: url, configurable: true },
    redirected: { value: redirected, configurable: true },
    status: { value: status, configurable: true },
    type: { value: 'basic', configurable: true },
    clone: { value: clone, configurable: true, writable: true },
  })
}

function clone(this: Response): Response {
  return withOrigin(Response.prototype.clone.call(this), this)
}
