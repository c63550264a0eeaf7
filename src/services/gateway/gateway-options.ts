/**
 * The options of a gateway and of its routes, and their checks.
 */

import { InvalidArgumentError } from '../../errors.ts'
import {
  requireBoolean,
  requireFunction,
  requireGiven,
  requireInteger,
  requireList,
  requireOneOf,
  requireText,
  shownValue,
} from '../../ports/arguments.ts'
import { reportKeptOptions } from '../../ports/options/kept-options.ts'
import type { MisuseContext } from '../../ports/options/misuse.ts'
import { checkOptionNames, optionNames } from '../../ports/options/option-names.ts'
import type { Limiter } from '../../resilience/limiter/limiter.ts'
import { requireOrigins } from '../access/cross-site.ts'
import type { Balancer } from '../balancing/balancer.ts'
import { requireSegment } from '../discovery/service-entry.ts'
import { requireServiceRoute, type ServiceRoute } from '../doors/service-route.ts'
import { reportServiceOptions } from '../rpc/service.ts'
import { pathOf, routeTable } from './route-table.ts'

const names = optionNames<GatewayOptions>(
  {
    listen: true,
    routes: true,
    health: true,
    slowStartMs: true,
    tls: true,
    hosts: true,
    proxyHops: true,
    requestsMax: true,
    connectionsMax: true,
    idleMs: true,
    bodyBytesMax: true,
  },
  { port: 'listen', trustProxy: 'proxyHops', bodyLimit: 'bodyBytesMax', https: 'tls' },
)

const routeNames = optionNames<Route>(
  {
    path: true,
    to: true,
    balancer: true,
    sticky: true,
    timeoutMs: true,
    attemptsMax: true,
    idempotent: true,
    origins: true,
    limiter: true,
  },
  { target: 'to', upstream: 'to', retries: 'attemptsMax', cors: 'origins', rateLimit: 'limiter' },
)

const serviceRouteNames = optionNames<ServiceRoute>(
  {
    service: true,
    procedures: true,
    doors: true,
    tokens: true,
    allow: true,
    origins: true,
    timeoutMs: true,
    limiter: true,
  },
  { cors: 'origins', rateLimit: 'limiter' },
)

const healthNames = optionNames<NonNullable<GatewayOptions['health']>>(
  { path: true, everyMs: true },
  { interval: 'everyMs' },
)

const tlsNames = optionNames<NonNullable<GatewayOptions['tls']>>({ cert: true, key: true })

/** A gateway route that proxies HTTP and WebSocket requests. */
export interface Route {
  /** An exact path (`/login`), or a prefix (`/images/*`). The most specific route wins. The path is forwarded unchanged. */
  readonly path: string
  /** The name of a `registration` or `discovery` whose endpoints speak plain HTTP/1.1. */
  readonly to: string
  /**
   * The load balancer. Its key is the client address.
   * @defaultValue `powerOfTwo()`
   */
  readonly balancer?: Balancer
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

export interface GatewayOptions {
  /** `host:port`, or `:port` for all interfaces. */
  readonly listen: string
  /** 1 to 1_000 routes. Any other path gets 404. */
  readonly routes: readonly (Route | ServiceRoute)[]
  /**
   * Active health checks: requests `path` from each HTTP endpoint every `everyMs` (10 to 3_600_000), and expects 2xx.
   * @defaultValue none
   */
  readonly health?: { readonly path: string; readonly everyMs: number }
  /**
   * The time in which a new or recovered HTTP endpoint ramps up from a tenth of its share. 0 to 3_600_000.
   * @defaultValue 0
   */
  readonly slowStartMs?: number
  /**
   * The certificate and key for HTTPS, in PEM. They are read once.
   * @defaultValue plain HTTP
   */
  readonly tls?: { readonly cert: string; readonly key: string }
  /**
   * The accepted host names, without ports. Others get 403, which prevents DNS rebinding.
   * @defaultValue any name, but no public name on loopback without `tls` and `proxyHops`
   */
  readonly hosts?: readonly string[]
  /**
   * The number of trusted proxies in front of the gateway, for reading `X-Forwarded-For`. 0 to 10.
   * @defaultValue 0
   */
  readonly proxyHops?: number
  /**
   * The limit of requests and WebSockets in flight. Further ones get 503. 1 to 1_000_000.
   * @defaultValue 4_096
   */
  readonly requestsMax?: number
  /**
   * The limit of client connections. Further ones are closed. 1 to 1_000_000.
   * @defaultValue 10_000
   */
  readonly connectionsMax?: number
  /**
   * The idle timeout of requests and WebSockets. 100 to 86_400_000.
   * @defaultValue 60_000, or the longest `timeoutMs` plus 5_000 if that is more
   */
  readonly idleMs?: number
  /**
   * The largest request body. A larger one gets 413. 1 to 2^40; service routes accept at most 1 MiB.
   * @defaultValue 16 MiB
   */
  readonly bodyBytesMax?: number
}

export const defaultTimeoutMs: number = 30_000

/** @throws {InvalidArgumentError} */
export function requireGateway(name: string, options: GatewayOptions): void {
  const subject = `of the gateway "${name}"`
  requireGiven(`options ${subject}`, options)
  const { listen, routes, health, tls, hosts, slowStartMs = 0, proxyHops = 0 } = options
  const { requestsMax = 1, connectionsMax = 1, bodyBytesMax = 1, idleMs = 100 } = options
  requireText(`listen ${subject}`, listen, 255)
  if (!(Number(/^(?:\[[^\]]+\]|[^:]*):(\d+)$/.exec(listen)?.[1]) <= 65_535)) {
    throw unexpected(`listen ${subject}`, listen, 'host:port or :port')
  }
  requireList(`routes ${subject}`, routes, 1_000)
  for (const [index, route] of routes.entries()) requireRoute(`route ${index} ${subject}`, route)
  routeTable(routes.flatMap((route) => ('service' in route ? [] : [[route.path, route] as const])))
  if (health !== undefined) {
    requireGiven(`health ${subject}`, health)
    if (typeof health.path !== 'string' || !/^\/[!-~]{0,999}$/.test(health.path)) {
      throw unexpected(`health.path ${subject}`, health.path, '/health')
    }
    requireInteger(`health.everyMs ${subject}`, health.everyMs, 10, 3_600_000)
  }
  if (tls !== undefined && ![tls?.cert, tls?.key].every((pem) => typeof pem === 'string' && pem)) {
    throw new InvalidArgumentError(`tls ${subject} is incomplete; expected { cert, key } in PEM`)
  }
  if (hosts !== undefined) requireList(`hosts ${subject}`, hosts, 1_000)
  for (const host of hosts ?? []) requireText(`one of the hosts ${subject}`, host, 255)
  requireInteger(`slowStartMs ${subject}`, slowStartMs, 0, 3_600_000)
  requireInteger(`proxyHops ${subject}`, proxyHops, 0, 10)
  requireInteger(`requestsMax ${subject}`, requestsMax, 1, 1_000_000)
  requireInteger(`connectionsMax ${subject}`, connectionsMax, 1, 1_000_000)
  requireInteger(`idleMs ${subject}`, idleMs, 100, 86_400_000)
  requireInteger(`bodyBytesMax ${subject}`, bodyBytesMax, 1, 2 ** 40)
}

/** For options that have passed `requireGateway`. @throws {InvalidArgumentError} the node is strict. */
export function checkGatewayNames(
  node: MisuseContext,
  name: string,
  options: GatewayOptions,
): void {
  const subject = `the gateway "${name}"`
  checkOptionNames(node, subject, options, names)
  checkOptionNames(node, `health of ${subject}`, options.health, healthNames)
  checkOptionNames(node, `tls of ${subject}`, options.tls, tlsNames)
  for (const [index, route] of options.routes.entries()) {
    const isService = 'service' in route
    checkOptionNames(
      node,
      `route ${index} of ${subject}`,
      route,
      isService ? serviceRouteNames : routeNames,
    )
    reportKeptOptions(node, isService ? route.tokens : route.balancer)
    if (isService) reportServiceOptions(node, route.service)
  }
}

function requireRoute(subject: string, route: Route | ServiceRoute): void {
  requireGiven(subject, route)
  const { timeoutMs = 1, limiter } = route
  requireInteger(`timeoutMs of ${subject}`, timeoutMs, 1, 3_600_000)
  if (limiter !== undefined) requireFunction(`limiter.take of ${subject}`, limiter?.take)
  if ('service' in route) {
    requireServiceRoute(subject, route)
    return
  }
  const { path, to, balancer, sticky = 'cookie', attemptsMax = 1, idempotent = false } = route
  requireText(`path of ${subject}`, path, 1_000)
  if (!/^\/[\w/.~:@+=,-]*(?:(?<=\/)\*)?$/.test(path) || pathOf(path) !== path) {
    throw unexpected(`path of ${subject}`, path, '/login or /images/*')
  }
  requireOrigins(subject, route.origins)
  requireSegment(`to of ${subject}`, to)
  if (balancer !== undefined && typeof balancer?.picker !== 'function') {
    throw unexpected(`balancer of ${subject}`, balancer, 'powerOfTwo()')
  }
  requireOneOf(`sticky of ${subject}`, sticky, ['cookie'])
  requireInteger(`attemptsMax of ${subject}`, attemptsMax, 1, 20)
  requireBoolean(`idempotent of ${subject}`, idempotent)
}

function unexpected(subject: string, value: unknown, expected: string): InvalidArgumentError {
  return new InvalidArgumentError(`${subject} is ${shownValue(value)}; expected ${expected}`)
}
