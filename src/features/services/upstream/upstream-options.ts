/**
 * The options of an upstream and of its calls, and their checks.
 */

import {
  requireBoolean,
  requireFunction,
  requireInteger,
  requireOptions,
  requireText,
} from '../../../core/options/arguments.ts'
import { withDefault } from '../../../core/options/defaults.ts'
import type { MisuseContext } from '../../../core/options/misuse.ts'
import {
  checkOptionNames,
  type OptionNames,
  optionNames,
} from '../../../core/options/option-names.ts'
import type { Waiting } from '../../../core/ports/node.ts'
import type { Policy } from '../../../core/resilience/policy.ts'
import type { UpstreamTls } from '../../../core/runtime/http/exchange.ts'
import type { Balancer } from '../balancing/balancer.ts'
import type { Endpoints } from '../discovery/discovery.ts'
import type { Endpoint } from '../endpoint.ts'
import {
  type HealthCheck,
  healthNames,
  requireHealthCheck,
  requireHost,
  requireUpstreamTls,
  tlsNames,
  tlsOf,
} from '../gateway/route-options.ts'
import {
  type PoolOptions,
  requireBalancing,
  timeoutMsDefault,
} from '../service/client-endpoints.ts'
import { withAddresses } from './endpoint-urls.ts'

const names = optionNames<UpstreamOptions>(
  {
    timeoutMs: true,
    attemptsMax: true,
    from: true,
    endpoints: true,
    endpointsMax: true,
    balancer: true,
    prefer: true,
    health: true,
    ejectSlow: true,
    slowStartMs: true,
    panicShare: true,
    policy: true,
    host: true,
    tls: true,
    idleMs: true,
    expectContinue: true,
  },
  {
    retries: 'attemptsMax',
    address: 'endpoints',
    url: 'endpoints',
    https: 'tls',
    circuitBreaker: 'policy',
  },
)

export const runNames: OptionNames = optionNames<UpstreamRunOptions>(
  { timeoutMs: true, idempotent: true, key: true, headers: true, signal: true },
  { deadline: 'timeoutMs', metadata: 'headers' },
)

export interface UpstreamOptions extends PoolOptions {
  /**
   * The deadline of each call, for all attempts together. For `fetch` it ends when the response begins. 1 to 3_600_000.
   * @defaultValue 30_000
   */
  readonly timeoutMs: number
  /**
   * How often an idempotent call may be delivered. Connections that fail do not count. 1 to 20.
   * @defaultValue 3
   */
  readonly attemptsMax?: number
  /**
   * A `discovery(…)`, or 1 to 1_000 fixed addresses: `host:port`, `http://host:port`, or `https://host:port`, which turns `tls` on.
   * @defaultValue the discovery of the upstream's name
   */
  readonly endpoints?: Endpoints | readonly string[]
  /**
   * Subsetting: limits the working endpoints of each release that this process calls. It is refused with a hashing balancer. 1 to 10_000.
   * @defaultValue all
   */
  readonly endpointsMax?: number
  /**
   * The load balancer.
   * @defaultValue `powerOfTwo()`
   */
  readonly balancer?: Balancer
  /**
   * Active health checks: a GET of `path`, or gRPC's health service. An endpoint that fails two in a row gets no calls until
   * it has passed two, and a new one until it has passed one. At the start, all are new.
   * @defaultValue none
   */
  readonly health?: HealthCheck
  /**
   * Ejects an endpoint whose calls keep taking over three times as long as those of the others.
   * @defaultValue true, except with a hashing balancer, whose endpoints get different work
   */
  readonly ejectSlow?: boolean
  /**
   * A `policy(…)` around each call with all its attempts, such as a circuit breaker or a bulkhead. Its rules never repeat a call
   * that is not idempotent. For `fetch` it ends when the response begins.
   * @defaultValue none
   */
  readonly policy?: Policy
  /**
   * The `Host` header of `fetch` and health checks, such as `users.internal`, and the default of `tls.servername`. A `host` in the
   * `headers` of a call replaces the header.
   * @defaultValue `tls.servername`, or else the endpoint's address
   */
  readonly host?: string
  /**
   * HTTPS for `fetch` and health checks. Certificates are always verified. `true` trusts the authorities that Node trusts.
   * @defaultValue false, unless the endpoints begin with `https://`
   */
  readonly tls?: boolean | UpstreamTls
  /**
   * A response body on which no byte moves for this long fails. 1 to 86_400_000.
   * @defaultValue 300_000, as in Node's `fetch`
   */
  readonly idleMs?: number
  /**
   * Sends each request body only after the server's `100 Continue`, at the cost of a round trip. Until then the request counts
   * as not delivered, so a POST survives a closing connection. Handlers must not act before they have read the body.
   * @defaultValue false
   */
  readonly expectContinue?: boolean
}

export interface UpstreamCallOptions {
  /**
   * The deadline of this call. 1 to 3_600_000.
   * @defaultValue the upstream's `timeoutMs`
   */
  readonly timeoutMs?: number
  /**
   * Whether the call is safe to repeat, even concurrently.
   * @defaultValue by the method for `fetch`, and `false` for `run`
   */
  readonly idempotent?: boolean
  /** The routing key for `consistentHash()` and rollouts, 1 to 200 characters. */
  readonly key?: string
}

export interface UpstreamRunOptions extends UpstreamCallOptions, Waiting {
  /** Passed to `prefer` and to each attempt. */
  readonly headers?: Readonly<Record<string, string>>
}

/** One attempt of `run`. */
export interface UpstreamAttempt {
  /** The `host:port` to call. */
  readonly address: string
  readonly endpoint: Endpoint
  /** Aborts at the deadline, when the caller aborts, and when another attempt has won. */
  readonly signal: AbortSignal
  /** Starts at 1. */
  readonly attempt: number
  /** The headers of the call with the trace context. Send them along. */
  readonly headers: Readonly<Record<string, string>>
  /** The time until the deadline. */
  readonly remainingMs: () => number
}

/** @throws {InvalidArgumentError} */
export function resolveUpstream(
  node: MisuseContext,
  name: string,
  given: Partial<UpstreamOptions> | undefined,
): UpstreamOptions {
  const subject = `the upstream "${name}"`
  requireOptions(`options of ${subject}`, given)
  const options = withAddresses(subject, withDefault(given, 'timeoutMs', timeoutMsDefault))
  requireBalancing(`of ${subject}`, options)
  const { health, tls = false, idleMs = 1, ejectSlow = true, expectContinue = false } = options
  requireInteger(`idleMs of ${subject}`, idleMs, 1, 86_400_000)
  requireBoolean(`ejectSlow of ${subject}`, ejectSlow)
  requireBoolean(`expectContinue of ${subject}`, expectContinue)
  if (typeof tls !== 'boolean') requireUpstreamTls(subject, tls)
  if (options.host !== undefined) requireHost(`host of ${subject}`, options.host)
  if (options.policy !== undefined) requireFunction(`policy.run of ${subject}`, options.policy?.run)
  if (health !== undefined) requireHealthCheck(`of ${subject}`, health, true)
  checkOptionNames(node, subject, options, names)
  checkOptionNames(node, `health of ${subject}`, health, healthNames)
  checkOptionNames(node, `tls of ${subject}`, tlsOf(options), tlsNames)
  return options
}

export function upstreamTls(options: UpstreamOptions): UpstreamTls | undefined {
  const tls = tlsOf(options)
  if (tls === undefined || options.host === undefined) return tls
  return { ...tls, servername: tls.servername ?? options.host.replace(/^\[|\]?(?::\d+)?$/g, '') }
}

/** @throws {InvalidArgumentError} */
export function requireCall({ key, timeoutMs, idempotent }: UpstreamCallOptions): void {
  if (key !== undefined) requireText('key', key, 200)
  if (timeoutMs !== undefined) requireInteger('timeoutMs', timeoutMs, 1, 3_600_000)
  if (idempotent !== undefined) requireBoolean('idempotent', idempotent)
}
