/**
 * The standalone console on `node:http`. It serves the page at `/` and the API under `/api/console/`, and requires a token
 * except on loopback.
 */
import type { IncomingMessage, ServerResponse } from 'node:http'
import { commandFailure } from '../../observability/publications.ts'
import type { StoredWork } from '../work/stored-work.ts'
import type { Access } from './access.ts'
import { apiResponse, jsonResponse } from './api.ts'
import { assetOf, assetResponse } from './assets.ts'
import type { Ask } from './commands.ts'
import { type LiveViewOptions, type LiveViews, liveViews } from './live-views.ts'
import { requestOf, sendResponse } from './node-handler.ts'
import { lentWork } from './work/lent-work.ts'

export interface Console extends Pick<LiveViews, 'refresh' | 'close'> {
  /** Handles the request and returns `true` if its path belongs to the console. */
  answer(request: IncomingMessage, response: ServerResponse): boolean
}

export interface ConsoleOptions extends LiveViewOptions {
  readonly access: Access
  readonly ask: Ask
  /** The role of every authorized user. The default is `act`. */
  readonly role?: 'act' | 'view'
  /** Serves the pages that read the store. Default: a process that offers it. */
  readonly work?: StoredWork | undefined
}

const apiPrefix = '/api/console/'

export function consoleOf(options: ConsoleOptions): Console {
  const { access, ask, work } = options
  const views = liveViews(options)
  const session = { access: options.role ?? 'act', guard: access.guard } as const
  const context = { views, ask, session, isStillAllowed: async () => true }
  const workOf = work === undefined ? lentWork(options, ask) : async () => work
  return {
    refresh: views.refresh,
    close: views.close,
    answer(request, response) {
      const [path = '/'] = (request.url ?? '/').split('?')
      const asset = request.method === 'GET' ? assetOf(path) : undefined
      if (asset !== undefined) {
        // The static files contain no data, so they need no token.
        if (access.admits(request, response)) void send(response, () => assetResponse(asset))
        return true
      }
      if (!path.startsWith(apiPrefix)) return false
      if (!access.admitsOperator(request, response)) return true
      const route = path.slice(apiPrefix.length)
      if (route === 'session' && request.method === 'POST')
        response.setHeader('set-cookie', access.cookie())
      void send(response, async () =>
        apiResponse(route, requestOf(request), { ...context, work: await workOf() }),
      )
      return true
    },
  }
}

/** Never rejects: a failure must not reach the supervisor. */
function send(response: ServerResponse, answer: () => Promise<Response>): Promise<unknown> {
  return answer().then(
    (made) => sendResponse(response, made),
    (error: unknown) => sendResponse(response, jsonResponse(commandFailure(error), 500)),
  )
}
