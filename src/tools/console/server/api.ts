/**
 * The HTTP API behind the page, for requests that were admitted: the stream of views, histories, the session, commands and stored work.
 */

import { commandLimits } from '../../../core/observability/publications.ts'
import { readBody, requestChunks } from '../../../core/runtime/http/bounded-body.ts'
import { isTooDeep } from '../../../core/values/nesting.ts'
import type { StoredWork } from '../work/stored-work.ts'
import { securityHeaders } from './assets.ts'
import { handleCommand, type SendCommand, withActionLog } from './commands.ts'
import type { LiveViews } from './live-views.ts'
import type { Session } from './view.ts'
import { handleWorkRequest } from './work/work-routes.ts'

export interface ApiContext {
  readonly views: LiveViews
  readonly ask: SendCommand
  readonly session: Session
  /** Absent if the console has no node on the application's store. */
  readonly work?: StoredWork | undefined
  readonly isStillAllowed: () => Promise<boolean>
}

const headersOf = (type: string) => ({
  ...securityHeaders,
  'content-type': type,
  'cache-control': 'no-store, no-transform',
})

export async function handleApiRequest(
  route: string,
  request: Request,
  { views, ask: sendCommand, session, work, isStillAllowed }: ApiContext,
): Promise<Response> {
  const endpoint = `${request.method} ${route}`
  if (route === 'session') return jsonResponse({ ...session, ...(work && { readsStore: true }) })
  if (endpoint === 'GET histories')
    return jsonResponse(views.histories(new URL(request.url).searchParams))
  if (endpoint === 'POST ask') {
    const result = await handleCommand(
      work ? withActionLog(sendCommand, work.log, session) : sendCommand,
      await readJsonBody(request),
      session.access,
    )
    return new Response(result, { headers: headersOf('application/json') })
  }
  if (work !== undefined && route.startsWith('work/')) {
    const query = new URL(request.url).searchParams
    const result = await handleWorkRequest(
      work,
      { what: endpoint, query, body: () => readJsonBody(request) },
      session,
    )
    if (result !== undefined) return jsonResponse(result.body, result.status)
  }
  if (endpoint !== 'GET stream')
    return new Response(null, { status: 404, headers: securityHeaders })
  const stream = views.stream(isStillAllowed)
  if (stream === undefined) {
    return new Response(null, { status: 503, headers: { ...securityHeaders, 'retry-after': '5' } })
  }
  return new Response(stream, {
    headers: { ...headersOf('text/event-stream'), 'x-accel-buffering': 'no' },
  })
}

export function jsonResponse(body: unknown, status = 200): Response {
  return new Response(JSON.stringify(body), { status, headers: headersOf('application/json') })
}

/** Returns `undefined` if the body is too large, too deep or not JSON. A cross-site form cannot send this content type. */
async function readJsonBody({ headers, body }: Request): Promise<unknown> {
  if (!headers.get('content-type')?.startsWith('application/json')) return undefined
  try {
    const length = headers.get('content-length')
    const bytes = await readBody(requestChunks(body), commandLimits.inputBytesMax, length)
    if (bytes === 'too-large') return undefined
    const value: unknown = JSON.parse(new TextDecoder().decode(bytes))
    return isTooDeep(value) ? undefined : value
  } catch {
    return undefined
  }
}
