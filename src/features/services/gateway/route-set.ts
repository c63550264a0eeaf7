/**
 * A route set: the routes of a gateway, opened and ready to serve. It never changes, so a reload opens another one and a
 * request finishes on the set that admitted it.
 */
import type { Observer } from '../../../core/observability/observer.ts'
import type { Limiter } from '../../../core/resilience/limiter/limiter.ts'
import type { HttpExchange, HttpUpstream } from '../../../core/runtime/http/exchange.ts'
import type { Runtime } from '../../../core/runtime/runtime.ts'
import { forbiddenOrigin, isForged } from '../access/cross-site.ts'
import type { EndpointHandler, EndpointOptions } from '../api-endpoints/service-endpoints.ts'
import type { ServiceRoute } from '../api-endpoints/service-route.ts'
import { noEndpoint } from '../endpoint.ts'
import { preference } from '../health/preference.ts'
import { type CorsOptions, type CorsPolicy, corsPolicy } from '../http/cors.ts'
import { type ServiceQueue, serviceQueue } from '../retries/service-queue.ts'
import type { Failures } from './failures.ts'
import type { Origin } from './forwarding.ts'
import { defaultTimeoutMs } from './gateway-options.ts'
import { reverseProxy } from './reverse-proxy.ts'
import type { Route, Routes } from './route-options.ts'
import { loosePath, routeTable } from './route-table.ts'
import type { StickyPool } from './sticky-pool.ts'

export interface Backend {
  readonly pool: StickyPool
  readonly upstream?: HttpUpstream | undefined
  /** Where the endpoints are looked up. */
  readonly origin?: string | undefined
  /** The namespace of the endpoints, encoded as a header value. */
  readonly namespace?: string
}

export interface Backends {
  /** Resolves when the backend has its first list of endpoints. Equal routes get the same one. */
  open(route: Route): Promise<Backend>
  /** Closes the backends that none of these routes uses. Their requests in flight finish. */
  keepOnly(routes: readonly Route[]): void
}

/** Where routes lead. */
export interface RouteTargets {
  readonly runtime: Pick<Runtime, 'clock' | 'timers' | 'random'>
  readonly observer: Observer
  readonly backends: Backends
  /** Absent where there is no node to call services with. */
  readonly serviceEndpoints?: (
    routes: readonly ServiceRoute[],
    options: EndpointOptions,
  ) => Promise<readonly EndpointHandler[]>
}

export interface RouteSetOptions
  extends Pick<EndpointOptions, 'name' | 'bodyBytesMax' | 'proxyHops' | 'health'> {
  readonly cors: CorsOptions | undefined
  readonly failures: Failures
}

export interface Handler {
  readonly path: string
  /** The name of the registration or service. */
  readonly to: string | undefined
  readonly pool?: StickyPool
  /** It outlives a reload that keeps the path, and so does what it has learnt of the service. */
  readonly queue?: ServiceQueue
  readonly isServed?: EndpointHandler['isServed']
  readonly limiter: Limiter | undefined
  readonly cors: CorsPolicy | undefined
  /** Since the start. They outlive a reload that keeps the path. */
  readonly counts: { requests: number; failures: number }
  handle(exchange: HttpExchange, origin: Origin): void | Promise<void>
}

export interface RouteSet {
  readonly proxied: readonly Route[]
  readonly handlers: readonly Handler[]
  /** @param path from `pathOf`. */
  find(path: string): Handler | undefined
}

export const noRoutes: RouteSet = { proxied: [], handlers: [], find: () => undefined }

/** @throws when all backends have settled, so that the caller can close the new ones. */
export async function openRouteSet(
  targets: RouteTargets,
  routes: Routes,
  options: RouteSetOptions,
  before: RouteSet,
): Promise<RouteSet> {
  const { runtime, observer, backends } = targets
  const { fail, report, markFailed } = options.failures
  const earlier = new Map(before.handlers.map((handler) => [handler.path, handler]))
  const countsOf = (path: string) => earlier.get(path)?.counts ?? { requests: 0, failures: 0 }
  const corsOf = (route?: Pick<Route, 'cors'>): CorsOptions | false =>
    route?.cors ?? options.cors ?? false
  const policyOf = (cors: CorsOptions | false) => (cors ? corsPolicy(cors) : undefined)

  async function openProxyRoute(route: Route): Promise<Handler> {
    const { path, to, limiter, origins, retry } = route
    const { timeoutMs = defaultTimeoutMs, attemptsMax = 3, idempotent = false } = route
    const { pool, upstream, origin, namespace } = await backends.open(route)
    const cors = policyOf(corsOf(route))
    const queue =
      earlier.get(path)?.queue ?? serviceQueue(targets, `gateway/${options.name}${path}`)
    const forward = reverseProxy({
      runtime,
      observer,
      route: path,
      pool,
      queue,
      preference: preference(observer, to, route.prefer),
      upstream,
      namespace,
      noEndpoint: noEndpoint(`"${to}"`, origin),
      fail,
      markFailed,
      timeoutMs,
      attemptsMax,
      idempotent,
      isSticky: route.sticky !== undefined,
      retryStatuses: retry && new Set(retry.statuses),
      report: (exchange, failure) => report(exchange, { route: path, service: to }, failure),
    })
    const handle: Handler['handle'] = (exchange, origin) =>
      isForged(exchange, exchange.host, origins) && !cors?.admits(exchange)
        ? fail(exchange, forbiddenOrigin)
        : forward(exchange, origin)
    return { path, to, pool, queue, limiter, cors, counts: countsOf(path), handle }
  }

  async function openServiceRoutes(): Promise<readonly Handler[]> {
    const exposed = routes.flatMap((route) =>
      'service' in route ? { ...route, cors: corsOf(route) } : [],
    )
    if (exposed.length === 0 || targets.serviceEndpoints === undefined) return []
    const opened = await targets.serviceEndpoints(exposed, {
      ...options,
      timeoutMs: defaultTimeoutMs,
      fail,
      report: (exchange, where, cause, next) => report(exchange, where, { cause, next }),
    })
    // A catch-all route to HTTP/1.1 cannot carry gRPC.
    const rivals = proxied.filter(({ path, protocol }) => path !== '/*' || protocol === 'http/2')
    const isProxied = routeTable(rivals.map(({ path }) => [path, true]))
    const kept = opened.filter(({ path, isStandard }) => !isStandard || !isProxied(path))
    return kept.map(({ path, route, isServed, handle }) => ({
      path,
      isServed,
      to: route?.service.name,
      limiter: route?.limiter,
      handle,
      cors: policyOf(corsOf(route)),
      counts: countsOf(path),
    }))
  }

  const proxied = routes.flatMap((route) => ('service' in route ? [] : route))
  const opening = proxied.map(openProxyRoute)
  await Promise.allSettled(opening)
  const handlers = [...(await Promise.all(opening)), ...(await openServiceRoutes())]
  const findExactly = routeTable(handlers.map((handler) => [handler.path, handler]))
  const findLoosely = looseRoutes(proxied)
  return {
    proxied,
    handlers,
    find(path) {
      const handler = findExactly(path)
      const limiter = findLoosely?.(loosePath(path))?.limiter
      return limiter !== undefined && handler?.path.endsWith('*')
        ? { ...handler, limiter }
        : handler
    },
  }
}

/** Closes the queues that the next set does not take over. */
export function closeRouteSet({ handlers }: RouteSet, next: RouteSet): void {
  const kept = new Set(next.handlers.map(({ queue }) => queue))
  for (const { queue } of handlers) if (!kept.has(queue)) queue?.close()
}

/** Finds the route that an endpoint may take a path for, so that its limit holds. `undefined`: none has a limit. */
function looseRoutes(routes: readonly Route[]): ((path: string) => Route | undefined) | undefined {
  const limited = routes.filter(({ limiter }) => limiter !== undefined)
  if (limited.length === 0) return undefined
  // Of two routes with one loose path, the later one stays.
  return routeTable(new Map([...routes, ...limited].map((route) => [loosePath(route.path), route])))
}
