/**
 * The console as a handler of fetch or of `node:http`, for the user's own server. It reads only the query of an address
 * (`?file=page.js`, `?api=stream`), so it works under any prefix, whether or not a framework or proxy strips it.
 */

import { AsyncResource } from 'node:async_hooks'
import { errorFields } from '../../../core/errors/describe-error.ts'
import { requireFunction, requireNode, requireObject } from '../../../core/options/arguments.ts'
import { checkOptionNames, optionNames } from '../../../core/options/option-names.ts'
import type { HoldfastNode } from '../../../core/ports/node.ts'
import { withoutContext } from '../../../core/runtime/lifecycle/continuation.ts'
import { trackOutage } from '../../../core/runtime/lifecycle/outage.ts'
import { processWide } from '../../../core/runtime/modules/process-wide.ts'
import { isForged } from '../../../features/services/access/cross-site.ts'
import { getInspectable } from '../peers/inspectable.ts'
import { createPeerViews } from '../peers/peer-views.ts'
import { createStoredWork } from '../work/stored-work.ts'
import { handleApiRequest, jsonResponse } from './api.ts'
import { resolveAsset, serveAsset } from './assets.ts'
import { createLiveViews, type LiveViews } from './live-views.ts'
import {
  type NodeRequest,
  type NodeResponse,
  sendResponse,
  toFetchRequest,
} from './node-handler.ts'
import type { Session } from './view.ts'

/** `true` is an operator, and `'view'` a viewer. The object also names the user, for the action log. */
export type DashboardAccess =
  boolean | 'view' | { readonly access: 'act' | 'view'; readonly user?: string | undefined }

/** It serves fetch, `node:http`, Express, Fastify and NestJS. */
export interface Dashboard {
  (request: NodeRequest, response: NodeResponse): Promise<void>
  (request: Request, ...context: unknown[]): Promise<Response>
}

export interface DashboardOptions<Native = unknown> {
  /**
   * Authorizes each request, and an open page every 10 seconds. `true` grants view and act access. `'view'` grants
   * read-only access without message bodies, inputs, configuration values, logs and profiles. `{ access, user }`
   * grants either, and names the user in the action log. Any other result gives 403.
   * @param native the request of Express, Fastify or NestJS, with what your login has put on it.
   */
  readonly allow: (request: Request, native: Native) => DashboardAccess | Promise<DashboardAccess>
}

/** Sampling for the charts continues this long after the last client disconnects. */
const idleMs = 3_600_000
const knownOptions = optionNames<DashboardOptions>({ allow: true })

/** Shared, so that a module which is evaluated again adds no views and no listener. */
const viewsByPart = processWide('console.views', () => new WeakMap<object, LiveViews>())

/**
 * Returns a handler that serves the console under any path, in Express, Fastify, NestJS, Hono or any fetch server. It shows every process of the namespace that has
 * called `inspectable(node)`. It has no login: `allow` authorizes each request.
 *
 * @example
 * declare function isOperator(request: Request): Promise<boolean>
 * const handle = dashboard(node, { allow: isOperator })
 */
export function dashboard<Native = unknown>(
  node: HoldfastNode,
  options: DashboardOptions<Native>,
): Dashboard {
  requireNode(node)
  requireObject('options of dashboard()', options, ['allow'])
  checkOptionNames(node, 'dashboard()', options, knownOptions)
  const { allow } = options
  requireFunction('allow of dashboard()', allow)
  const part = getInspectable(node)
  const work = createStoredWork(node)
  let views: LiveViews | undefined
  let refused = 0

  async function authorize(
    request: Request,
    native: unknown,
  ): Promise<Pick<Session, 'access' | 'user'> | undefined> {
    if (part.stopping.aborted) return undefined
    const decision = await part.calls.run(() => allow(request, native as Native))
    if (decision === true) return { access: 'act' }
    if (decision === 'view') return { access: 'view' }
    const { access, user } = Object(decision)
    if (access !== 'act' && access !== 'view') return undefined
    return { access, user: typeof user === 'string' ? user.slice(0, 200) : undefined }
  }

  function reportAllowError(error: unknown): undefined {
    node.observer.event('consoleAccessFailed', errorFields(error))
  }

  async function handle(request: Request, native: unknown): Promise<Response> {
    if (part.stopping.aborted) return stoppedResponse()
    // The part decides whether a stop waits for a command.
    const isCommand = new URL(request.url).searchParams.get('api') === 'ask'
    return isCommand ? respond(request, native) : part.calls.run(() => respond(request, native))
  }

  async function respond(request: Request, native: unknown): Promise<Response> {
    const { searchParams: query, host } = new URL(request.url)
    const header = (name: string) => request.headers.get(name) ?? undefined
    const forged = isForged({ method: request.method, header }, header('host') ?? host, undefined)
    const access = forged ? undefined : await authorize(request, native)
    if (access === undefined) {
      refused += 1
      return errorResponse(403, 'forbidden', 'this request may not use the console')
    }
    if (part.signal.aborted) return stoppedResponse()
    const route = query.get('api')
    if (route === null) {
      const file = query.get('file')
      return serveAsset(resolveAsset(file === null ? '/' : `/console/${file}`), '?file=')
    }
    if (node.singleton) views ??= viewsByPart.get(part)
    if (views === undefined) {
      const failures = trackOutage(node, { task: 'the console', signal: part.signal })
      views = withoutContext(node.runtime.timers, () =>
        createLiveViews({ ...createPeerViews(node, part), idleMs, outage: failures }),
      )
      part.signal.addEventListener('abort', views.close)
      viewsByPart.set(part, views)
    }
    return handleApiRequest(route, request, {
      views,
      ask: part.ask,
      work,
      session: { ...access, guard: 'allow', refused },
      isStillAllowed: AsyncResource.bind(
        async () => (await authorize(request, native).catch(reportAllowError)) !== undefined,
      ),
    })
  }

  return (async (request: Request | NodeRequest, response?: NodeResponse) => {
    const isFetch = typeof (request as Request).headers?.get === 'function'
    if (isFetch) return handle(request as Request, request)
    // Express 4 and node:http do nothing with a rejection.
    const result = await (async () =>
      handle(toFetchRequest(request as NodeRequest), request))().catch(
      (error: unknown) =>
        reportAllowError(error) ??
        errorResponse(500, 'unavailable', 'the request failed; see the log'),
    )
    return sendResponse(response as NodeResponse, result)
  }) as Dashboard
}

const stoppedResponse = (): Response => errorResponse(503, 'closed', 'the node was stopped')

function errorResponse(status: number, code: string, message: string): Response {
  return jsonResponse({ error: { code, message, outcome: 'not-applied' } }, status)
}
