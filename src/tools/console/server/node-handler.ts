/**
 * Converts between `node:http` and the Fetch API, also under Express, Fastify and NestJS.
 */

import type { IncomingMessage, ServerResponse } from 'node:http'
import { Readable } from 'node:stream'
import { pipeline } from 'node:stream/promises'
import type { ReadableStream } from 'node:stream/web'
import { isTooDeep } from '../../../core/values/nesting.ts'

/** A request of `node:http` or Express, or Fastify's wrapper of one. */
export type NodeRequest = (IncomingMessage | { readonly raw: IncomingMessage }) & {
  readonly body?: unknown
}
export type NodeResponse = ServerResponse | { readonly raw: ServerResponse; hijack(): unknown }

export function toFetchRequest(request: NodeRequest): Request {
  const raw = 'raw' in request ? request.raw : request
  const { method = 'GET', url = '/' } = raw
  const headers = new Headers()
  for (const [name, values = []] of Object.entries(raw.headers)) {
    // HTTP/2 has the host under another name.
    if (name.startsWith(':') && name !== ':authority') continue
    headers.set(name === ':authority' ? 'host' : name, [values].flat().join(', '))
  }
  const body = method === 'POST' ? toBody(raw, request.body) : null
  const init = { method, headers, body, duplex: 'half' } as RequestInit
  return new Request(`http://localhost${url.startsWith('/') ? url : `/${url}`}`, init)
}

/** A body parser of the application may have read the stream already. */
function toBody(raw: IncomingMessage, parsed: unknown): unknown {
  if (!raw.readableDidRead && !raw.readableEnded) return Readable.toWeb(raw)
  const isText = typeof parsed === 'string' || parsed instanceof Uint8Array
  if (isText) return parsed
  // The API rejects an empty body as it would reject this one.
  return isTooDeep(parsed) ? null : (JSON.stringify(parsed) ?? null)
}

/** Never rejects. */
export async function sendResponse(target: NodeResponse, fetchResponse: Response): Promise<void> {
  if ('hijack' in target) target.hijack()
  const response = 'hijack' in target ? target.raw : target
  try {
    const { status, headers, body } = fetchResponse
    response.writeHead(status, Object.fromEntries(headers))
    if (body === null) response.end()
    else await pipeline(Readable.fromWeb(body as ReadableStream), response)
  } catch {
    response.destroy() // The client has disconnected.
  }
}
