/**
 * The HTTP API behind the page, for requests that were admitted: the stream of views, histories, the session, commands and stored work.
 */
import { commandLimits } from '../../observability/publications.ts'
import type { StoredWork } from '../work/stored-work.ts'
import { safeHeaders } from './assets.ts'
import { type Ask, answerCommand, logged } from './commands.ts'
import type { LiveViews } from './live-views.ts'
import type { Session } from './view.ts'
import { answerWork } from './work/work-routes.ts'

export interface ApiContext {
  readonly views: LiveViews
  readonly ask: Ask
  readonly session: Session
  /** Absent if the console has no node on the application's store. */
  readonly work?: StoredWork | undefined
  readonly isStillAllowed: () => Promise<boolean>
}

const headersOf = (type: string) => ({
  ...safeHeaders,
  'content-type': type,
  'cache-control': 'no-store, no-transform',
})

export async function apiResponse(
  route: string,
  request: Request,
  { views, ask, session, work, isStillAllowed }: ApiContext,
): Promise<Response> {
  const what = `${request.method} ${route}`
  if (route === 'session') return jsonResponse({ ...session, ...(work && { readsStore: true }) })
  if (what === 'GET histories')
    return jsonResponse(views.histories(new URL(request.url).searchParams))
  if (what === 'POST ask') {
    const answer = await answerCommand(
      work ? logged(ask, work.log, session) : ask,
      await bodyOf(request),
      session.access,
    )
    return new Response(answer, { headers: headersOf('application/json') })
  }
  if (work !== undefined && route.startsWith('work/')) {
    const query = new URL(request.url).searchParams
    const answer = await answerWork(work, { what, query, body: () => bodyOf(request) }, session)
    if (answer !== undefined) return jsonResponse(answer.body, answer.status)
  }
  if (what !== 'GET stream') return new Response(null, { status: 404, headers: safeHeaders })
  const stream = views.stream(isStillAllowed)
  if (stream === undefined) {
    return new Response(null, { status: 503, headers: { ...safeHeaders, 'retry-after': '5' } })
  }
  return new Response(stream, {
    headers: { ...headersOf('text/event-stream'), 'x-accel-buffering': 'no' },
  })
}

export function jsonResponse(body: unknown, status = 200): Response {
  return new Response(JSON.stringify(body), { status, headers: headersOf('application/json') })
}

/** Returns `undefined` if the body is too large or not JSON. A cross-site form cannot send this content type. */
async function bodyOf({ headers, body }: Request): Promise<unknown> {
  if (!headers.get('content-type')?.startsWith('application/json')) return undefined
  let leftBytes: number = commandLimits.inputBytesMax
  const bounded = new TransformStream<Uint8Array, Uint8Array>({
    transform(chunk, controller) {
      leftBytes -= chunk.length
      if (leftBytes < 0) controller.error()
      else controller.enqueue(chunk)
    },
  })
  // Cancelling the body would close the connection before the response is sent.
  return new Response(body?.pipeThrough(bounded, { preventCancel: true }))
    .json()
    .catch(() => undefined)
}
