/**
 * The server of a gateway: it admits each request, hands it to its route, and drains when it stops.
 */

import { errorFields } from '../../../core/errors/describe-error.ts'
import { ClosedError } from '../../../core/errors/errors.ts'
import { httpServerSpan } from '../../../core/observability/tracing/conventions.ts'
import { type TraceHeaders, traceHeaders } from '../../../core/observability/tracing/propagation.ts'
import { FairQueue, reservedFor } from '../../../core/primitives/calls/fair-queue.ts'
import type { Limiter } from '../../../core/resilience/limiter/limiter.ts'
import { rateLimitHeaders } from '../../../core/resilience/limiter/rate-headers.ts'
import type {
  HttpExchange,
  HttpServer,
  HttpServerOptions,
} from '../../../core/runtime/http/exchange.ts'
import { trackCalls } from '../../../core/runtime/lifecycle/calls/running-calls.ts'
import { subscribers } from '../../../core/runtime/notifier.ts'
import { settledWithin } from '../../../core/runtime/sleep.ts'
import type { HealthState } from '../api-endpoints/grpc/health-state.ts'
import { networkOf, requireNoProxy } from '../http/client-address.ts'
import { corsPolicy, isPreflight } from '../http/cors.ts'
import { type Problem, type ProblemDocument, problem, problemOf } from '../http/problem.ts'
import { gatewayFailures } from './failures.ts'
import { type Origin, originOf } from './forwarding.ts'
import type { GatewayOptions } from './gateway-options.ts'
import { overloaded } from './proxy-results.ts'
import type { Routes } from './route-options.ts'
import {
  closeRouteSet,
  type Handler,
  noRoutes,
  openRouteSet,
  type RouteTargets,
} from './route-set.ts'
import { pathOf } from './route-table.ts'

export interface GatewayServer {
  readonly address: string
  /** @param routes have passed `requireRoutes`. */
  reload(routes: Routes): Promise<void>
  stop(drainMs: number): Promise<void>
}

/** What a gateway runs on: a node, or the supervisor of `holdfast up`. */
export interface GatewayContext extends RouteTargets {
  serveHttp(options: HttpServerOptions): Promise<HttpServer>
  /** @param host in lower case, without a port. Absent: every host is served. */
  readonly isServed?: ((host: string) => boolean) | undefined
  /** The JSON that clients get in place of a problem document. */
  readonly documentOf?: (document: ProblemDocument) => object
}

const forbiddenHost = problem(403, 'forbidden', 'not-applied', 'This host is not served here.')
const ambiguous = problem(400, 'invalid-argument', 'invalid', 'The path is ambiguous.')
const notFound = problem(404, 'not-found', 'invalid', 'No route has this path.')
const limited = problem(429, 'limit-exceeded', 'not-applied')
const routesShownMax = 100
/** At a shutdown, a busy client uses each of its connections within this time, and is told to close it. */
const idleGraceMs = 500

/** The routes share `requestsMax`, so that those whose services hang cannot take it all. No request waits for it. */
function requestSlots(
  context: RouteTargets,
  name: string,
  requestsMax: number,
): FairQueue<undefined> {
  return new FairQueue(context, {
    name: `gateway/${name}`,
    concurrency: requestsMax,
    // A reload can add routes.
    reserved: reservedFor(requestsMax, 4),
    waitingMax: 0,
    showsKeys: true,
    start() {},
    shed() {},
  })
}

export async function gatewayServer(
  context: GatewayContext,
  name: string,
  options: GatewayOptions,
): Promise<GatewayServer> {
  const { runtime, observer, backends, isServed } = context
  const { listen, tls, proxyHops = 0, requestsMax = 4_096 } = options
  const { connectionsMax = 10_000, bodyBytesMax = 16_777_216 } = options
  const requests = trackCalls(context, `the gateway "${name}"`)
  const slots = requestSlots(context, name, requestsMax)
  const tooLarge = problem(413, 'too-large', 'invalid', `The body is over ${bodyBytesMax} bytes.`)
  const failures = gatewayFailures(observer, name, context.documentOf)
  const { fail } = failures
  const defaultCors = options.cors && corsPolicy(options.cors)
  const idleMsFor = (routes: Routes): number =>
    options.idleMs ?? Math.max(60_000, ...routes.map(({ timeoutMs = 0 }) => timeoutMs + 5_000))
  /** The routes that new requests get. A request in flight keeps the handler that it has matched. */
  let current = noRoutes
  /** The last reload. They run one at a time, in the order of the calls. */
  let reloading: Promise<unknown> = Promise.resolve()
  const health: HealthState = {
    isStopping: false,
    changes: subscribers(),
    callsMax: requestsMax / 4,
    isServed: (service) =>
      current.handlers
        .find(({ path, isServed }) => isServed && path.slice(1, path.lastIndexOf('/')) === service)
        ?.isServed?.(),
  }

  function accept(exchange: HttpExchange): void {
    const path = pathOf(exchange.target)
    const match = path?.startsWith('/') ? current.find(path) : undefined
    if (match !== undefined) match.counts.requests += 1
    exchange.onOver(requests.begin())
    const unmatched = path === undefined ? ambiguous : notFound
    // The span lasts until the exchange is over, which for a proxy is long after its handler has returned.
    void httpServerSpan(observer, exchange, (span) =>
      new Promise<void>((resolve) => {
        exchange.onOver(resolve)
        void handleRequest(exchange, match ?? unmatched, traceHeaders(span))
      }).then(() => {
        // The route has judged the response by now.
        if (match !== undefined && failures.hasFailed(exchange)) {
          match.counts.failures += 1
          observer.count('gatewayFailures', { gateway: name, route: match.path })
          span.set('error.type', '_OTHER')
        }
        return { status: exchange.status, route: match?.path }
      }),
    )
  }

  /** @returns the handler, or why the request is refused. */
  function admit(exchange: HttpExchange, match: Handler | Problem): Handler | Problem {
    if (isServed?.(exchange.host.replace(/:\d*$/, '').toLowerCase()) === false) return forbiddenHost
    const slot = slots.offer(undefined, { key: routeOf(match) })
    if (slot.state !== 'running') return overloaded
    exchange.onOver(() => slots.leave(slot, 'untimed'))
    return Number(exchange.header('content-length')) > bodyBytesMax ? tooLarge : match
  }

  async function handleRequest(
    exchange: HttpExchange,
    match: Handler | Problem,
    trace: TraceHeaders | undefined,
  ): Promise<void> {
    try {
      const cors = 'status' in match ? defaultCors : match.cors
      cors?.apply(exchange)
      const admitted = admit(exchange, match)
      // `OPTIONS *` asks about the server itself, so it has no route (RFC 9110, section 9.3.7).
      if (exchange.target === '*' && admitted !== forbiddenHost)
        return exchange.respond(204, {}, '')
      // A page can read a refusal only if its preflight has passed.
      if (cors !== undefined && admitted !== forbiddenHost && isPreflight(exchange)) {
        const preflight = cors.preflight(exchange)
        return 'status' in preflight
          ? fail(exchange, preflight)
          : exchange.respond(204, preflight.allowed, '')
      }
      if ('status' in admitted) return fail(exchange, admitted)
      const { limiter, handle } = admitted
      if (limiter !== undefined && options.proxyHops === undefined)
        requireNoProxy(exchange.remote, exchange.header('x-forwarded-for'), proxyRemedy)
      const client = originOf(exchange, proxyHops)
      const origin = trace === undefined ? client : { ...client, trace }
      const refusal = limiter && (await checkRateLimit(limiter, origin))
      if (refusal !== undefined) return fail(exchange, refusal)
      const handling = exchange.isOver ? undefined : handle(exchange, origin)
      if (handling !== undefined) await handling
    } catch (error) {
      const fields = { gateway: name, route: routeOf(match), ...errorFields(error) }
      observer.event('gatewayRequestFailed', fields)
      fail(exchange, problemOf(error))
    }
  }

  function requireRunning(): void {
    if (health.isStopping) throw new ClosedError(`the gateway "${name}" was stopped`)
  }

  /** Opens the new routes before it closes the old ones, so a reload that fails changes nothing. */
  async function switchTo(routes: Routes): Promise<void> {
    requireRunning()
    try {
      const shared = { name, bodyBytesMax, proxyHops, cors: options.cors, failures, health }
      const next = await openRouteSet(context, routes, shared, current)
      requireRunning()
      closeRouteSet(current, next)
      current = next
      health.changes.notify()
    } finally {
      backends.keepOnly(current.proxied)
    }
  }

  await switchTo(options.routes)
  const limits = { connectionsMax, bodyBytesMax, idleMs: idleMsFor(options.routes) }
  const server = await context.serveHttp({ listen, tls, ...limits, accept }).catch((error) => {
    backends.keepOnly([])
    throw error
  })
  const withdraw = observer.snapshot(`gateway/${name}`, () => ({
    address: server.address,
    inFlight: requests.count,
    routeCount: current.handlers.length,
    routes: current.handlers.slice(0, routesShownMax).map(toRouteView),
  }))
  return {
    address: server.address,
    reload(routes) {
      const done = reloading.then(async () => {
        await switchTo(routes)
        server.setIdleMs(idleMsFor(routes))
        observer.event('gatewayReloaded', { gateway: name, routes: routes.length })
      })
      reloading = Promise.allSettled([done])
      return done
    },
    async stop(drainMs) {
      health.isStopping = true
      health.changes.notify()
      const endMs = runtime.clock.monotonicMs() + drainMs
      await server.drain(Math.min(drainMs, idleGraceMs))
      const leftMs = Math.max(0, Math.round(endMs - runtime.clock.monotonicMs()))
      await settledWithin(runtime.timers, leftMs, requests.idle())
      if (requests.count > 0) {
        const error = `the shutdown cut off what was still in flight after ${drainMs} ms (requests: ${requests.count})`
        observer.event('gatewayRequestFailed', { gateway: name, error })
      }
      await server.close()
      withdraw()
      slots.close()
      closeRouteSet(current, noRoutes)
      current = noRoutes
      backends.keepOnly([])
    },
  }
}

function routeOf(match: Handler | Problem): string | undefined {
  return 'status' in match ? undefined : match.path
}

function toRouteView({ path, to, pool, counts }: Handler): object {
  const localKind = to === undefined ? 'description' : 'procedure'
  const kind = pool === undefined ? localKind : 'proxy'
  return { path, kind, to: to ?? null, ...counts, endpoints: pool?.states() ?? [] }
}

const proxyRemedy =
  'set `proxyHops` of the gateway to the number of proxies, or to 0 to ignore the header'

async function checkRateLimit(limiter: Limiter, { address }: Origin): Promise<Problem | undefined> {
  const allowance = await limiter.take(networkOf(address))
  if (allowance.allowed) return undefined
  const headers = { ...limited.headers }
  for (const [name, value] of Object.entries(rateLimitHeaders(limiter, allowance))) {
    headers[name.toLowerCase()] = value
  }
  return { ...limited, headers }
}
