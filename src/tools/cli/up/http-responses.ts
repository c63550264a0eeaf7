/** JSON requests and responses of `holdfast up`. Each error response includes its outcome. */
import type { IncomingMessage, ServerResponse } from 'node:http'
import type { Outcome } from '../../../core/errors/errors.ts'

export function respondJson(
  response: ServerResponse,
  status: number,
  body: unknown,
  headers: Readonly<Record<string, string>> = {},
): void {
  if (response.headersSent) {
    response.destroy()
    return
  }
  response.writeHead(status, {
    'content-type': 'application/json; charset=utf-8',
    'cache-control': 'no-store',
    ...headers,
  })
  response.end(JSON.stringify(body))
}

export function respondError(
  response: ServerResponse,
  status: number,
  error: { readonly code: string; readonly message: string; readonly outcome: Outcome },
  headers: Readonly<Record<string, string>> = {},
): void {
  const retry: Record<string, string> = status === 503 ? { 'retry-after': '1' } : {}
  respondJson(response, status, { error }, { ...retry, ...headers })
}

/** An oversized body is read and discarded up to this size. Beyond it, the connection is closed. */
const droppedBytesMax = 16_777_216

/**
 * Parses the body, and returns `undefined` if it is not JSON or exceeds `bytesMax`. The body is drained even then, because
 * closing the connection would keep the response from the client.
 * @throws if the connection fails.
 */
export async function readJson(request: IncomingMessage, bytesMax: number): Promise<unknown> {
  const chunks: Buffer[] = []
  let size = 0
  for await (const chunk of request as AsyncIterable<Buffer>) {
    size += chunk.length
    if (size > droppedBytesMax) throw new Error('the body does not end')
    if (size <= bytesMax) chunks.push(chunk)
  }
  if (size > bytesMax) return undefined
  try {
    return JSON.parse(Buffer.concat(chunks).toString('utf8'))
  } catch {
    return undefined
  }
}
