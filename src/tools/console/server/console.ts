/**
 * The standalone console on `node:http`. It serves the page at `/` and the API under `/api/console/`, and requires a token
 * except on loopback.
 */
import type { IncomingMessage, ServerResponse } from 'node:http'
import { commandFailure } from '../../../core/observability/publications.ts'
import type { StoredWork } from '../work/stored-work.ts'
import type { Access } from './access.ts'
import { handleApiRequest, jsonResponse } from './api.ts'
import { resolveAsset, serveAsset } from './assets.ts'
import type { SendCommand } from './commands.ts'
import { createLiveViews, type LiveViewOptions, type LiveViews } from './live-views.ts'
import { sendResponse, toFetchRequest } from './node-handler.ts'
import { createRemoteWork } from './work/remote-work.ts'

export interface Console extends Pick<LiveViews, 'refresh' | 'close'> {
  /** Handles the request and returns `true` if its path belongs to the console. */
  handle(request: IncomingMessage, response: ServerResponse): boolean
}

export interface ConsoleOptions extends LiveViewOptions {
  readonly access: Access
  readonly ask: SendCommand
  /** The role of every authorized user. The default is `act`. */
  readonly role?: 'act' | 'view'
  /** Whether the same server has the supervisor's route that kills and pauses processes. */
  readonly sendsSignals?: boolean
  /** Serves the pages that read the store. Default: a process that offers it. */
  readonly work?: StoredWork | undefined
}

const apiPrefix = '/api/console/'

export function createConsole(options: ConsoleOptions): Console {
  const { access, ask: sendCommand, work, sendsSignals = false } = options
  const views = createLiveViews(options)
  const session = { access: options.role ?? 'act', guard: access.guard, sendsSignals } as const
  const context = { views, ask: sendCommand, session, isStillAllowed: async () => true }
  const getWork = work === undefined ? createRemoteWork(options, sendCommand) : async () => work
  return {
    refresh: views.refresh,
    close: views.close,
    handle(request, response) {
      const [path = '/'] = (request.url ?? '/').split('?')
      const asset = request.method === 'GET' ? resolveAsset(path) : undefined
      if (asset !== undefined) {
        // The static files contain no data, so they need no token.
        if (access.admits(request, response)) void send(response, () => serveAsset(asset))
        return true
      }
      if (!path.startsWith(apiPrefix)) return false
      if (!access.admitsOperator(request, response)) return true
      const route = path.slice(apiPrefix.length)
      if (route === 'session' && request.method === 'POST')
        response.setHeader('set-cookie', access.cookie())
      void send(response, async () =>
        handleApiRequest(route, toFetchRequest(request), { ...context, work: await getWork() }),
      )
      return true
    },
  }
}

/** Never rejects: a failure must not reach the supervisor. */
function send(response: ServerResponse, respond: () => Promise<Response>): Promise<unknown> {
  return respond().then(
    (result) => sendResponse(response, result),
    (error: unknown) => sendResponse(response, jsonResponse(commandFailure(error), 500)),
  )
}
