/**
 * The supervisor's HTTP API: readiness, the list of processes, and signals. Invalid requests and broken connections are
 * handled here, so they cannot crash the supervisor.
 */
import type { IncomingMessage, ServerResponse } from 'node:http'
import type { Outcome } from '../../../core/errors/errors.ts'
import type { Access } from '../../console/server/access.ts'
import type { Supervisor } from './supervisor.ts'

const signals = ['SIGKILL', 'SIGTERM', 'SIGSTOP', 'SIGCONT'] as const
type AllowedSignal = (typeof signals)[number]

const bodyBytesMax = 1_024

export interface ProcessApi {
  /** Handles the request and returns `true` if its path belongs to this API. */
  handle(request: IncomingMessage, response: ServerResponse): boolean
}

interface Route {
  readonly path: RegExp
  readonly method: 'GET' | 'POST'
  /** The route needs no token. */
  readonly isPublic?: true
  handle(request: IncomingMessage, response: ServerResponse, segment: string): Promise<void> | void
}

export function createProcessApi(supervisor: Supervisor, access: Access): ProcessApi {
  const routes: readonly Route[] = [
    {
      path: /^\/healthz$/,
      method: 'GET',
      isPublic: true,
      handle(_, response) {
        const ready = supervisor.allReady()
        respondJson(response, ready ? 200 : 503, { ready }, ready ? {} : { 'retry-after': '1' })
      },
    },
    {
      path: /^\/api\/processes$/,
      method: 'GET',
      handle(_, response) {
        const processes = supervisor
          .statuses()
          .map(({ instance, service, pid, state, restarts }) => {
            return { instance, service, pid, state, restarts }
          })
        respondJson(response, 200, processes)
      },
    },
    {
      path: /^\/api\/processes\/([^/]+)\/kill$/,
      method: 'POST',
      handle: (request, response, segment) => kill(supervisor, segment, request, response),
    },
  ]
  return {
    handle(request, response) {
      const path = (request.url ?? '/').split('?')[0] ?? '/'
      const route = routes.find((candidate) => candidate.path.test(path))
      if (route === undefined) return false
      if (!route.isPublic && !access.admitsOperator(request, response)) return true
      const method = request.method === 'HEAD' ? 'GET' : request.method
      if (method !== route.method) {
        const message = `${request.method} is not allowed here; use ${route.method}`
        const error = { code: 'method-not-allowed', message, outcome: 'invalid' } as const
        respondError(response, 405, error, { allow: route.method })
        return true
      }
      const [, segment = ''] = route.path.exec(path) ?? []
      // The handler rejects only if the request body cannot be read.
      Promise.resolve(route.handle(request, response, segment)).catch(() => response.destroy())
      return true
    },
  }
}

async function kill(
  supervisor: Supervisor,
  segment: string,
  request: IncomingMessage,
  response: ServerResponse,
): Promise<void> {
  const body = await readJson(request, bodyBytesMax)
  const requested =
    typeof body === 'object' && body !== null && 'signal' in body ? body.signal : undefined
  const signal = signals.find((allowed): allowed is AllowedSignal => allowed === requested)
  if (signal === undefined) {
    const message = `signal is ${JSON.stringify(requested)}; expected one of ${signals.join(', ')}`
    return respondError(response, 400, { code: 'invalid-argument', message, outcome: 'invalid' })
  }
  const name = tryDecode(segment)
  const instance = name === undefined ? undefined : supervisor.find(name)
  if (instance === undefined) {
    const message = `there is no instance "${name ?? segment}"`
    return respondError(response, 404, { code: 'not-found', message, outcome: 'invalid' })
  }
  const { pid } = instance.status()
  if (!instance.signal(signal)) {
    const message = `instance "${name}" is not running`
    return respondError(response, 409, { code: 'not-running', message, outcome: 'not-applied' })
  }
  return respondJson(response, 200, { instance: name, signal, pid })
}

function tryDecode(segment: string): string | undefined {
  try {
    return decodeURIComponent(segment)
  } catch {
    return undefined
  }
}

// JSON requests and responses of `holdfast up`. Each error response includes its outcome.

function respondJson(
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

function respondError(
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
async function readJson(request: IncomingMessage, bytesMax: number): Promise<unknown> {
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
