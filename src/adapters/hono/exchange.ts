/**
 * The exchange over Hono's context. Handlers find its values with `c.get(…)`.
 */

import type { Context, MiddlewareHandler, Next } from 'hono'
import type { Result } from 'hono/router'
import type { RouterRoute } from 'hono/types'
import { isHoldfastError } from '../../core/errors/errors.ts'
import type { ServedRequest } from '../../core/observability/tracing/conventions.ts'
import { readBody, requestChunks } from '../../core/runtime/http/bounded-body.ts'
import { processWide } from '../../core/runtime/modules/process-wide.ts'
import { isNestingError } from '../../core/values/nesting.ts'
import type { Peer } from '../core/client-address.ts'
import {
  bodyBytesMax,
  type Exchange,
  type ExchangeState,
  type Reply,
  representationHeaders,
  runStep,
  type Step,
} from '../core/exchange.ts'
import { isSizeError } from '../core/oversized-input.ts'
import { errorReply } from '../core/problems.ts'
import { setHonoCookie } from './cookies.ts'

const states = processWide('exchange.states', () => new WeakMap<Context, ExchangeState>())

export function toMiddleware(step: Step<Context>): MiddlewareHandler {
  return async (context, next) => {
    // They are set last, because a handler that returns a `Response` of its own drops earlier headers.
    const headers = new Map<string, string>()
    await runStep(step, createHonoExchange(context, next, headers))
    // A deadline has answered long ago.
    if (states.get(context)?.hasResponded && context.res.bodyUsed) return
    for (const [name, value] of headers) context.header(name, value)
  }
}

/** Hono has turned an error into a response by now. Any other status than 500 is the choice of the application. */
export async function replaceError(context: Context): Promise<void> {
  if (context.error === undefined || context.res.status !== 500) return
  // An `HTTPException` has brought its own response.
  if ('getResponse' in context.error) return
  const { method, url } = context.req
  const request = { method, url, body: await readParsedBody(context) }
  replaceResponse(context, errorReply(context.error, states.get(context) ?? {}, request))
}

/** Reads the body only if the error may be about it and the handler has already read it. */
async function readParsedBody({ req, error }: Context): Promise<unknown> {
  if (!isHoldfastError(error) || !req.raw.bodyUsed) return
  if (error.code !== 'schema-mismatch' && !isNestingError(error) && !isSizeError(error)) return
  // The handler's error is answered even if the body cannot be read again.
  return req
    .json()
    .catch(() => req.text())
    .catch(() => undefined)
}

/** Each server puts the connection into `env` in its own way: Node's, Deno's and Bun's. */
export function peerOf({ req, env }: Context): Peer {
  const address: string | undefined =
    (env?.server ?? env)?.incoming?.socket?.remoteAddress ??
    env?.remoteAddr?.hostname ??
    (env?.server ?? env)?.requestIP?.(req.raw)?.address
  return { address, forwardedFor: req.header('x-forwarded-for') }
}

export function servedRequest({ req, env }: Context): ServedRequest {
  // On Node's server, `req.header` would first copy all headers into a `Headers`.
  const parsed: Readonly<Record<string, string>> | undefined = env?.incoming?.headers
  return {
    method: req.method,
    target: req.path,
    isSecure: req.url.startsWith('https:'),
    header: (name) => (parsed === undefined ? req.header(name) : parsed[name]),
  }
}

/**
 * Call it before `next()`. Afterwards the result returns the pattern of the route that has answered.
 *
 * `hono/route` does not serve here: it fails on the requests of another copy of Hono, such as the one that `require`
 * loads, and Hono 5 resets `routeIndex` to the calling middleware when `next()` returns.
 */
export function watchRoute(context: Context): () => string | undefined {
  const { req } = context
  if ('routePath' in req) return () => req.routePath as string // Hono 4
  let current = req.routeIndex
  let answering = current
  Object.defineProperty(req, 'routeIndex', {
    get: () => current,
    set(index: number) {
      current = index
      if (!context.finalized) answering = index
    },
  })
  // The router's matches are behind the request's only symbol, which Hono does not export.
  const [key] = Object.getOwnPropertySymbols(Object.getPrototypeOf(req))
  const matches: Result<[unknown, RouterRoute]> | undefined = key && Reflect.get(req, key)
  return () => matches?.[0][answering]?.[0][1].path
}

function createHonoExchange(
  context: Context,
  next: Next,
  headers: Map<string, string>,
): Exchange<Context> {
  const { req } = context
  const state = states.get(context) ?? {}
  states.set(context, state)

  async function proceed(): Promise<void> {
    if (state.hasResponded) return
    for (const name of ['signal', 'requestId', 'keep', 'session'] as const) {
      if (state[name] !== undefined) context.set(name, state[name])
    }
    await next()
  }

  return {
    request: context,
    state,
    method: req.method,
    target: req.url.slice(req.url.indexOf('/', 'https://'.length)),
    header: (name) => req.header(name),
    headerNames: () => [...req.raw.headers.keys()],
    sender: () => ({ peer: peerOf(context), user: context.get('user') }),
    setHeader: (name, value) => void headers.set(name, value),
    setCookie: (line) => setHonoCookie(context, line),
    headersSent: () => false,
    proceed,
    async body() {
      if (Number(req.header('content-length')) > bodyBytesMax) return 'too-large'
      // A copy, because the handler may pass `req.raw` on.
      if (!req.raw.bodyUsed) return readBytes(req.raw.clone().body)
      return new Uint8Array(await req.arrayBuffer())
    },
    onDisconnect(listener) {
      const { signal } = req.raw
      if (signal.aborted) listener()
      else signal.addEventListener('abort', listener, { once: true })
    },
    async capture() {
      const before = new Headers(context.res.headers)
      await proceed()
      await replaceError(context)
      const { status, headers: after, body: stream } = context.res
      const handlerHeaders: Record<string, string> = {}
      after.forEach((value, name) => {
        if (name !== 'set-cookie' && before.get(name) !== value) handlerHeaders[name] = value
      })
      const body = await readBytes(stream)
      return body === 'too-large' ? body : { status, headers: handlerHeaders, body }
    },
    respond(reply) {
      if (state.hasResponded) return
      state.hasResponded = true
      replaceResponse(context, reply)
    },
  }
}

/** Keeps the headers of other middleware, such as those of CORS. */
function replaceResponse(context: Context, { status, headers, body }: Reply): void {
  const all = new Headers(context.res.headers)
  for (const name of representationHeaders) all.delete(name)
  for (const [name, value] of Object.entries(headers)) all.set(name, String(value))
  // Otherwise Hono would copy the old headers over the new ones.
  context.res = undefined
  context.res = new Response(body.length === 0 ? null : new Uint8Array(body), {
    status,
    headers: all,
  })
}

async function readBytes(
  stream: ReadableStream<Uint8Array> | null,
): Promise<Uint8Array | 'too-large'> {
  const bytes = await readBody(requestChunks(stream), bodyBytesMax)
  // Not awaited: the copy of a body is cancelled only when the original is.
  if (bytes === 'too-large') stream?.cancel().catch(() => {})
  return bytes
}
