/**
 * The options of a gateway, and their checks.
 */

import { InvalidArgumentError } from '../../../core/errors/errors.ts'
import {
  requireInteger,
  requireList,
  requireObject,
  requireText,
} from '../../../core/options/arguments.ts'
import type { MisuseContext } from '../../../core/options/misuse.ts'
import { checkOptionNames, optionNames } from '../../../core/options/option-names.ts'
import type { ServiceRoute } from '../api-endpoints/service-route.ts'
import { type CorsOptions, corsNames, requireCors } from '../http/cors.ts'
import {
  checkRouteNames,
  invalidValueError,
  type Route,
  requireHealthCheck,
  requireRoutes,
} from './route-options.ts'

const names = optionNames<GatewayOptions>(
  {
    listen: true,
    routes: true,
    health: true,
    slowStartMs: true,
    tls: true,
    hosts: true,
    cors: true,
    proxyHops: true,
    requestsMax: true,
    connectionsMax: true,
    idleMs: true,
    bodyBytesMax: true,
  },
  { port: 'listen', trustProxy: 'proxyHops', bodyLimit: 'bodyBytesMax', https: 'tls' },
)

const healthNames = optionNames<NonNullable<GatewayOptions['health']>>(
  { path: true, everyMs: true },
  { interval: 'everyMs' },
)

const tlsNames = optionNames<NonNullable<GatewayOptions['tls']>>({ cert: true, key: true })

export interface GatewayOptions {
  /** `host:port`, or `:port` for all interfaces. */
  readonly listen: string
  /** 1 to 1_000 routes. Any other path gets 404. */
  readonly routes: readonly (Route | ServiceRoute)[]
  /**
   * The health check of every proxy route that has no `health` of its own. A gRPC server, which answers 415 to `path`, gets a
   * gRPC health check instead.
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
   * CORS for every route that has no `cors` of its own.
   * @defaultValue none: the endpoints' own CORS headers pass through
   */
  readonly cors?: CorsOptions
  /**
   * The number of trusted proxies in front of the gateway, for reading `X-Forwarded-For`. 0 to 10.
   * @defaultValue 0
   */
  readonly proxyHops?: number
  /**
   * The limit of requests and WebSockets in flight. Further ones get 503. A route leaves a sixteenth of it to the others. 1 to 1_000_000.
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
  requireObject(`options ${subject}`, options, ['listen', 'routes'])
  const { listen, routes, health, tls, hosts, slowStartMs = 0, proxyHops = 0 } = options
  const { requestsMax = 1, connectionsMax = 1, bodyBytesMax = 1, idleMs = 100 } = options
  requireText(`listen ${subject}`, listen, 255)
  if (!(Number(/^(?:\[[^\]]+\]|[^:]*):(\d+)$/.exec(listen)?.[1]) <= 65_535)) {
    throw invalidValueError(`listen ${subject}`, listen, 'host:port or :port')
  }
  requireRoutes(name, routes)
  requireCors(subject, options.cors)
  if (health !== undefined) requireHealthCheck(subject, health, false)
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

/** For options that have passed `requireGateway`. @throws {InvalidArgumentError} an option is unknown. */
export function checkGatewayNames(
  node: MisuseContext,
  name: string,
  options: GatewayOptions,
): void {
  const subject = `the gateway "${name}"`
  checkOptionNames(node, subject, options, names)
  checkOptionNames(node, `health of ${subject}`, options.health, healthNames)
  checkOptionNames(node, `tls of ${subject}`, options.tls, tlsNames)
  checkOptionNames(node, `cors of ${subject}`, options.cors, corsNames)
  checkRouteNames(node, name, options.routes)
}
