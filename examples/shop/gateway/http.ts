/**
 * HTTP at the edge, with Hono: turns requests into calls and outcomes into status codes, and nothing else.
 *
 * invalid → 400, 404 or 422 · not applied → 429 or 503 with Retry-After · unknown → 503: ask again with
 * the same Idempotency-Key.
 */
import { createServer, type Server } from 'node:http'
import { getRequestListener, type HttpBindings } from '@hono/node-server'
import { isHoldfastError, outcomeOf } from 'holdfast'
import { type Context, Hono } from 'hono'

export type ShopApp = Hono<{ Bindings: HttpBindings }>
export type ShopRequest = Context<{ Bindings: HttpBindings }>

/** An answer that is not success, thrown from wherever it becomes clear. */
export class HttpError extends Error {
  readonly status: number
  readonly code: string
  readonly outcome: 'not-applied' | 'unknown' | 'invalid'

  constructor(status: number, code: string, outcome: HttpError['outcome'], message: string) {
    super(message)
    this.status = status
    this.code = code
    this.outcome = outcome
  }
}

const bodyBytesMax = 65_536
/** Of a body that is too long so much is read and dropped; then the connection is broken. */
const droppedBytesMax = 16_777_216
/** Requests in work at most; beyond that the client is asked to come back. */
const inWorkMax = 1_000

/** An application without routes, whose failures all have one shape. */
export function shopApp(): ShopApp {
  const app: ShopApp = new Hono()
  return app.onError(errorResponse).notFound(({ req: { method, path } }) => {
    const hasRoute = (other: string): boolean =>
      app.router.match(other, path)[0].some(([[, route]]) => route.method === other)
    return errorResponse(
      ['GET', 'POST', 'PUT', 'DELETE'].some(hasRoute)
        ? new HttpError(405, 'method-not-allowed', 'invalid', `${method} is not allowed here`)
        : new HttpError(404, 'not-found', 'invalid', `no such page: ${path}`),
    )
  })
}

export async function httpServer(
  app: ShopApp,
): Promise<{ readonly address: string; close(): Promise<void> }> {
  let inWork = 0
  let closing = false
  const serve = getRequestListener((request, bindings) =>
    inWork > inWorkMax
      ? errorResponse(new HttpError(503, 'overloaded', 'not-applied', 'too many requests in work'))
      : app.fetch(request, bindings),
  )
  const server = createServer((request, response) => {
    inWork += 1
    response.once('close', () => {
      inWork -= 1
      // A connection that is kept alive would keep the server open long after its last answer.
      if (closing) server.closeIdleConnections()
    })
    void serve(request, response)
  })
  server.keepAliveTimeout = 30_000
  const port = await listen(server)
  return {
    address: `127.0.0.1:${port}`,
    close: () =>
      new Promise((resolve) => {
        closing = true
        server.close(() => resolve())
        server.closeIdleConnections()
      }),
  }
}

/** As `req.header`, which would first copy all headers into a `Headers`. */
export function headerOf({ env }: ShopRequest, name: string): string | undefined {
  return env.incoming.headers[name]?.toString()
}

/**
 * The body, with a limit and without the web streams that `req.json` builds. It is read to its end even if it
 * is too long: leaving early would break the connection, unanswered.
 */
export async function bytesOf(
  { env: { incoming } }: Pick<ShopRequest, 'env'>,
  bytesMax: number,
): Promise<Buffer> {
  const chunks: Buffer[] = []
  let size = 0
  await new Promise((resolve, reject) => {
    if (incoming.destroyed) reject(new Error('the client has left'))
    incoming.on('end', resolve).on('error', reject)
    incoming.on('data', (chunk: Buffer) => {
      size += chunk.length
      if (size > droppedBytesMax) incoming.destroy(new Error('the body does not end'))
      if (size <= bytesMax) chunks.push(chunk)
    })
  })
  if (size > bytesMax) {
    throw new HttpError(413, 'too-large', 'invalid', `body is over ${bytesMax} bytes`)
  }
  return Buffer.concat(chunks)
}

export async function bodyOf(c: Pick<ShopRequest, 'env'>): Promise<unknown> {
  const bytes = await bytesOf(c, bodyBytesMax)
  try {
    return JSON.parse(bytes.toString('utf8'))
  } catch {
    throw new HttpError(400, 'malformed', 'invalid', 'body is not JSON')
  }
}

function errorResponse(error: unknown): Response {
  const { status, code, outcome, message } = describe(error)
  const headers: Record<string, string> =
    status === 429 || status === 503 || status === 409 ? { 'retry-after': '1' } : {}
  return Response.json({ error: { code, message, outcome } }, { status, headers })
}

function describe(error: unknown): Pick<HttpError, 'status' | 'code' | 'outcome' | 'message'> {
  if (error instanceof HttpError) return error
  const message = error instanceof Error ? error.message : String(error)
  const outcome = outcomeOf(error)
  if (!isHoldfastError(error)) return { status: 500, code: 'internal', outcome, message }
  const { code } = error
  if (code.startsWith('session-')) return { status: 401, code, outcome, message }
  // Beginning the saga is the only write of `place`, so this request has changed nothing.
  if (code === 'id-reused') return { status: 422, code, outcome: 'invalid', message }
  if (code === 'limit-exceeded') return { status: 429, code, outcome, message }
  return { status: outcome === 'invalid' ? 400 : 503, code, outcome, message }
}

function listen(server: Server): Promise<number> {
  return new Promise((resolve, reject) => {
    server.once('error', reject)
    server.listen(0, '127.0.0.1', () => {
      const address = server.address()
      resolve(typeof address === 'object' && address !== null ? address.port : 0)
    })
  })
}
