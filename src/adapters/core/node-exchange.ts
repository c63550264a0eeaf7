/**
 * The exchange over `node:http`, for Express, Fastify and NestJS. Handlers find its values in `request.holdfast`.
 */
import type { IncomingMessage, OutgoingHttpHeaders, ServerResponse } from 'node:http'
import { nodePeer } from './client-address.ts'
import {
  type Exchange,
  type ExchangeState,
  type Reply,
  representationHeaders,
  runStep,
  type Step,
} from './exchange.ts'
import { readRequestBody } from './request-body.ts'
import { setNodeCookie } from './response/response-cookies.ts'
import { type BufferedResponse, bufferResponse, sendInstead } from './response/server-response.ts'

/** The part of a framework's request that is used here. */
export interface NodeRequest extends Pick<IncomingMessage, 'method' | 'url' | 'headers'> {
  readonly originalUrl?: string
  readonly body?: unknown
  holdfast?: ExchangeState
}

/** Fastify keeps headers in its reply until it sends them. */
export interface WrappedResponse {
  readonly raw: ServerResponse
  header(name: string, value: unknown): unknown
  removeHeader(name: string): unknown
  getHeaders(): object
  code(status: number): { send(body: Uint8Array): unknown }
}

export type NodeResponse = ServerResponse | WrappedResponse

/**
 * Resolves with whether the handler should run. If not, the step has responded.
 *
 * A step may outlast the handler, which it awaits in `proceed` or `capture`. So this promise resolves as soon as the step calls
 * one of those. The end of the step settles it only if the step has called neither.
 */
export function runNodeStep<Request extends NodeRequest>(
  step: Step<Request>,
  request: Request,
  response: NodeResponse,
): Promise<boolean> {
  return new Promise((resolve, reject) => {
    const exchange = createNodeExchange(request, response, () =>
      resolve(!exchange.state.hasResponded),
    )
    runStep(step, exchange).then(() => resolve(false), reject)
  })
}

/** A step in the shape that Express calls middleware and Fastify calls a hook. */
export function callbackMiddleware<Request extends NodeRequest>(
  step: Step<Request>,
): (request: Request, response: NodeResponse, next: (error?: Error) => void) => void {
  return (request, response, next) => {
    // An error must never look like "go on", as `next(undefined)` does.
    const fail = (cause: unknown): void =>
      next(isError(cause) ? cause : new Error('a middleware failed', { cause }))
    runNodeStep(step, request, response).then((proceeds) => proceeds && next(), fail)
  }
}

function isError(thrown: unknown): thrown is Error {
  try {
    return thrown instanceof Error
  } catch {
    return false // a revoked proxy
  }
}

/** Sends as a handler would, so `idempotent` sees it. */
export function sendReply(response: NodeResponse, { status, headers, body }: Reply): void {
  for (const name of representationHeaders) response.removeHeader(name)
  if ('raw' in response) {
    for (const [name, value] of Object.entries(headers)) response.header(name, value)
    response.code(status).send(body)
  } else {
    response.writeHead(status, headers)
    response.end(body)
  }
}

/** @param next lets the framework go on to the next middleware or the handler. */
function createNodeExchange<Request extends NodeRequest>(
  request: Request,
  response: NodeResponse,
  next: () => void,
): Exchange<Request> {
  const raw = 'raw' in response ? response.raw : response
  request.holdfast ??= {}
  const state = request.holdfast
  const headers = (): OutgoingHttpHeaders => ({ ...response.getHeaders() })
  let held: BufferedResponse | undefined
  return {
    request,
    state,
    method: request.method ?? 'GET',
    target: request.originalUrl ?? request.url ?? '/',
    header: (name) => request.headers[name]?.toString(),
    headerNames: () => Object.keys(request.headers),
    sender: () => ({ peer: nodePeer(request), user: Reflect.get(request, 'user') }),
    body: () => readRequestBody(request),
    headersSent: () => raw.headersSent,
    setHeader(name, value) {
      if ('raw' in response) response.header(name, value)
      else response.setHeader(name, value)
    },
    setCookie: (line) => setNodeCookie(raw, line),
    // `close` also follows a complete response, which is no disconnect.
    onDisconnect: (listener) => void waitForClose(raw).then(() => raw.writableEnded || listener()),
    proceed() {
      next()
      return waitForClose(raw)
    },
    capture() {
      // A deep copy, because a header with several values is an array that the handler could change in place.
      held = bufferResponse(raw, structuredClone(headers()))
      next()
      return held.reply
    },
    respond(reply) {
      if (raw.headersSent) return
      state.hasResponded = true
      held?.release()
      sendInstead(raw, reply, headers())
    },
  }
}

/** The steps of a request share one `close` listener, because Node warns about more than ten on one response. */
const closings = new WeakMap<ServerResponse, Promise<void>>()

export function waitForClose(response: ServerResponse): Promise<void> {
  if (response.destroyed) return Promise.resolve()
  const closing =
    closings.get(response) ?? new Promise((resolve) => response.once('close', resolve))
  closings.set(response, closing)
  return closing
}
