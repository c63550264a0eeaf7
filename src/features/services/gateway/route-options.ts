/**
 * The options of a gateway's routes, and their checks.
 */

import { InvalidArgumentError } from '../../../core/errors/errors.ts'
import {
  requireBoolean,
  requireFunction,
  requireInteger,
  requireList,
  requireObject,
  requireOneOf,
  requireText,
  shownValue,
} from '../../../core/options/arguments.ts'
import type { MisuseContext } from '../../../core/options/misuse.ts'
import {
  checkOptionNames,
  type OptionNames,
  optionNames,
} from '../../../core/options/option-names.ts'
import type { Limiter } from '../../../core/resilience/limiter/limiter.ts'
import type { UpstreamTls } from '../../../core/runtime/http/exchange.ts'
import { requireOrigins } from '../access/cross-site.ts'
import { requireServiceRoute, type ServiceRoute } from '../api-endpoints/service-route.ts'
import type { Balancer } from '../balancing/balancer.ts'
import { requireSegment } from '../discovery/service-entry.ts'
import type { Prefer } from '../health/preference.ts'
import { type CorsOptions, corsNames, requireCors } from '../http/cors.ts'
import { pathOf, routeTable } from './route-table.ts'

const routeNames = optionNames<Route>(
  {
    path: true,
    to: true,
    balancer: true,
    prefer: true,
    sticky: true,
    health: true,
    timeoutMs: true,
    attemptsMax: true,
    idempotent: true,
    retry: true,
    protocol: true,
    tls: true,
    cors: true,
    origins: true,
    limiter: true,
  },
  {
    target: 'to',
    upstream: 'to',
    retries: 'attemptsMax',
    http2: 'protocol',
    https: 'tls',
    rateLimit: 'limiter',
  },
)

const serviceRouteNames = optionNames<ServiceRoute>(
  {
    service: true,
    procedures: true,
    doors: true,
    headers: true,
    key: true,
    tokens: true,
    allow: true,
    cors: true,
    origins: true,
    timeoutMs: true,
    limiter: true,
  },
  { rateLimit: 'limiter', metadata: 'headers' },
)

export const healthNames: OptionNames = optionNames<HealthCheck>(
  { path: true, grpc: true, everyMs: true, host: true },
  { interval: 'everyMs', service: 'grpc' },
)
const retryNames = optionNames<NonNullable<Route['retry']>>({ statuses: true })
export const tlsNames: OptionNames = optionNames<UpstreamTls>({
  ca: true,
  cert: true,
  key: true,
  servername: true,
})

/** An active health check of each endpoint, every `everyMs` (10 to 3_600_000). `host` is its `Host` header. */
export type HealthCheck =
  | {
      readonly path: string
      readonly grpc?: undefined
      readonly everyMs: number
      readonly host?: string
    }
  | {
      readonly grpc: true | string
      readonly path?: undefined
      readonly everyMs: number
      readonly host?: string
    }

/** A gateway route that proxies HTTP and WebSocket requests. */
export interface Route {
  /** An exact path (`/login`), or a prefix (`/images/*`). The most specific route wins. The path is forwarded unchanged. */
  readonly path: string
  /** The name of a `registration` or `discovery` that lists the endpoints. */
  readonly to: string
  /**
   * What the endpoints speak. gRPC needs `http/2`. WebSockets always use HTTP/1.1.
   * @defaultValue 'http/1.1'
   */
  readonly protocol?: 'http/1.1' | 'http/2'
  /**
   * HTTPS to the endpoints, whose certificates are always verified. `true` trusts the authorities that Node trusts.
   * @defaultValue false
   */
  readonly tls?: boolean | UpstreamTls
  /**
   * The load balancer. Its key is the client address.
   * @defaultValue `powerOfTwo()`
   */
  readonly balancer?: Balancer
  /**
   * Narrows the choice to a zone or tag while such an endpoint is healthy. A sticky session stays where it is.
   * @defaultValue none
   */
  readonly prefer?: Prefer
  /**
   * Active health checks. `path` is requested with GET, and must answer 2xx. `grpc` calls `grpc.health.v1.Health/Check` for the
   * whole server (`true`) or the named service, which must be `SERVING`. `false` turns the gateway's check off.
   * @defaultValue the gateway's `health`
   */
  readonly health?: HealthCheck | false
  /**
   * Sticky sessions: a cookie keeps a browser on one endpoint while that endpoint is healthy.
   * @defaultValue none
   */
  readonly sticky?: 'cookie'
  /**
   * The time until the response begins, including the upload and all attempts. 1 to 3_600_000.
   * @defaultValue 30_000
   */
  readonly timeoutMs?: number
  /**
   * How many endpoints may receive a request that is safe to repeat. 1 to 20.
   * @defaultValue 3
   */
  readonly attemptsMax?: number
  /**
   * Declares every request safe to repeat, even concurrently. Otherwise only GET, HEAD and OPTIONS are.
   * @defaultValue false
   */
  readonly idempotent?: boolean
  /**
   * Sends a request again if an endpoint answers with one of these statuses (400 to 599), within `attemptsMax`. It applies
   * to GET, HEAD, OPTIONS, PUT and DELETE, and on an `idempotent` route to every method.
   * @defaultValue none
   */
  readonly retry?: { readonly statuses: readonly number[] }
  /**
   * CORS: the gateway answers preflight requests, and replaces the endpoints' CORS headers. `false` leaves both to them.
   * @defaultValue the gateway's `cors`
   */
  readonly cors?: CorsOptions | false
  /**
   * Other origins whose pages may write and open WebSockets. `*` leaves the check to the endpoints.
   * @defaultValue none
   */
  readonly origins?: readonly string[]
  /**
   * A rate limiter, keyed by client address (the /64 network for IPv6). Excess requests get 429.
   * @defaultValue none
   */
  readonly limiter?: Limiter
}

export type Routes = readonly (Route | ServiceRoute)[]

/** @throws {InvalidArgumentError} */
export function requireRoutes(gateway: string, routes: Routes): void {
  const subject = `of the gateway "${gateway}"`
  requireList(`routes ${subject}`, routes, 1_000)
  for (const [index, route] of routes.entries()) requireRoute(`route ${index} ${subject}`, route)
  routeTable(routes.flatMap((route) => ('service' in route ? [] : [[route.path, route] as const])))
}

/** For routes that have passed `requireRoutes`. @throws {InvalidArgumentError} an option is unknown. */
export function checkRouteNames(node: MisuseContext, gateway: string, routes: Routes): void {
  for (const [index, route] of routes.entries()) {
    const subject = `route ${index} of the gateway "${gateway}"`
    checkOptionNames(node, `cors of ${subject}`, route.cors || undefined, corsNames)
    if ('service' in route) {
      checkOptionNames(node, subject, route, serviceRouteNames)
    } else {
      checkOptionNames(node, subject, route, routeNames)
      checkOptionNames(node, `health of ${subject}`, route.health || undefined, healthNames)
      checkOptionNames(node, `retry of ${subject}`, route.retry, retryNames)
      checkOptionNames(node, `tls of ${subject}`, tlsOf(route), tlsNames)
    }
  }
}

export function tlsOf({ tls }: Pick<Route, 'tls'>): UpstreamTls | undefined {
  return tls === true ? {} : tls || undefined
}

function requireRoute(subject: string, route: Route | ServiceRoute): void {
  requireObject(subject, route)
  const { timeoutMs = 1, limiter } = route
  requireInteger(`timeoutMs of ${subject}`, timeoutMs, 1, 3_600_000)
  if (limiter !== undefined) requireFunction(`limiter.take of ${subject}`, limiter?.take)
  if (route.cors !== false) requireCors(`of ${subject}`, route.cors)
  if ('service' in route) {
    requireServiceRoute(subject, route)
    return
  }
  const { path, to, balancer, sticky = 'cookie', attemptsMax = 1, idempotent = false } = route
  requireText(`path of ${subject}`, path, 1_000)
  if (!/^\/[\w/.~:@+=,-]*(?:(?<=\/)\*)?$/.test(path) || pathOf(path) !== path) {
    throw invalidValueError(`path of ${subject}`, path, '/login or /images/*')
  }
  requireOrigins(subject, route.origins)
  requireSegment(`to of ${subject}`, to)
  if (balancer !== undefined && typeof balancer?.picker !== 'function') {
    throw invalidValueError(`balancer of ${subject}`, balancer, 'powerOfTwo()')
  }
  if (route.prefer !== undefined) requireFunction(`prefer of ${subject}`, route.prefer)
  requireOneOf(`sticky of ${subject}`, sticky, ['cookie'])
  requireInteger(`attemptsMax of ${subject}`, attemptsMax, 1, 20)
  requireBoolean(`idempotent of ${subject}`, idempotent)
  const { retry, protocol = 'http/1.1', tls = false } = route
  requireOneOf(`protocol of ${subject}`, protocol, ['http/1.1', 'http/2'])
  if (typeof tls !== 'boolean') requireUpstreamTls(subject, tls)
  const { health = false } = route
  if (health !== false) requireHealthCheck(`of ${subject}`, health, protocol === 'http/2')
  if (retry === undefined) return
  requireList(`retry.statuses of ${subject}`, retry?.statuses, 200)
  for (const status of retry.statuses) {
    requireInteger(`one of retry.statuses of ${subject}`, status, 400, 599)
  }
}

/** @throws {InvalidArgumentError} */
export function requireHealthCheck(subject: string, health: HealthCheck, isHttp2: boolean): void {
  requireObject(`health ${subject}`, health)
  const { path, grpc, everyMs } = health
  if (grpc === undefined) {
    if (typeof path !== 'string' || !/^\/[!-~]{0,999}$/.test(path)) {
      throw invalidValueError(`health.path ${subject}`, path, '/health')
    }
  } else if (!isHttp2 || path !== undefined) {
    throw new InvalidArgumentError(
      `health.grpc ${subject} is set; expected it in place of health.path, on a route with protocol: 'http/2'`,
    )
  } else if (grpc !== true && (typeof grpc !== 'string' || grpc.length > 1_000)) {
    throw invalidValueError(`health.grpc ${subject}`, grpc, 'true, or the name of a service')
  }
  requireInteger(`health.everyMs ${subject}`, everyMs, 10, 3_600_000)
  if (health.host !== undefined) requireHost(`health.host ${subject}`, health.host)
}

/** @throws {InvalidArgumentError} */
export function requireHost(subject: string, host: unknown): void {
  const isPlain = typeof host === 'string' && /^[\w.:[\]-]{1,261}$/.test(host)
  if (isPlain && URL.canParse(`http://${host}`)) return
  // A URL may have credentials.
  const shown = typeof host === 'string' && /[@?]/.test(host) ? 'a URL' : shownValue(host)
  throw new InvalidArgumentError(`${subject} is ${shown}; expected a host name, or host:port`)
}

/** No message shows a value, because it may be a key. */
export function requireUpstreamTls(subject: string, tls: UpstreamTls): void {
  if (typeof tls !== 'object' || tls === null || Array.isArray(tls)) {
    throw new InvalidArgumentError(
      `tls of ${subject} is not an object; expected true, or { ca, cert, key, servername }`,
    )
  }
  const hasCertificate = tls.cert !== undefined || tls.key !== undefined
  for (const field of ['ca', 'cert', 'key'] as const) {
    const pem = tls[field]
    const isNeeded = field !== 'ca' && hasCertificate
    if (pem === undefined ? !isNeeded : typeof pem === 'string' && pem !== '') continue
    throw new InvalidArgumentError(
      `tls.${field} of ${subject} is missing or not a string; expected PEM`,
    )
  }
  if (tls.servername !== undefined) requireText(`tls.servername of ${subject}`, tls.servername, 255)
}

export function invalidValueError(
  subject: string,
  value: unknown,
  expected: string,
): InvalidArgumentError {
  return new InvalidArgumentError(`${subject} is ${shownValue(value)}; expected ${expected}`)
}
