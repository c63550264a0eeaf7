/**
 * The service endpoints of a gateway: one exact path for each exposed procedure and protocol, and the files that describe
 * them.
 */

import type { HoldfastNode } from '../../../core/ports/node.ts'
import type { HttpExchange } from '../../../core/runtime/http/exchange.ts'
import { type Problem, problem } from '../http/problem.ts'
import { isRpc } from '../http/rpc-response.ts'
import { registeredName } from '../rpc/service.ts'
import { loadConnectPackages } from './connect-packages.ts'
import {
  createAuthorizer,
  type ExposedProcedure,
  exposedProcedure,
  toEndpointProblem,
} from './exposed-procedure.ts'
import type { HealthState } from './grpc/health-state.ts'
import { handleHttpCall, httpPath } from './http-endpoint.ts'
import { openApiDocument, openApiPage } from './openapi.ts'
import { protoFile, protoText } from './proto-file.ts'
import type { ServiceRoute } from './service-route.ts'

export interface EndpointOptions {
  /** The name of the gateway. */
  readonly name: string
  readonly bodyBytesMax: number
  readonly proxyHops: number
  /** For routes that name none. */
  readonly timeoutMs: number
  readonly health: HealthState
  fail(exchange: HttpExchange, problem: Problem): void
  /** A call has failed through no fault of its caller. */
  report(
    exchange: HttpExchange,
    where: { route: string; service: string },
    cause: unknown,
    status: number,
  ): void
}

export interface EndpointHandler {
  readonly path: string
  /** `undefined` for a description or a standard service. */
  readonly route?: ServiceRoute | undefined
  readonly isServed?: ExposedProcedure['isServed'] | undefined
  /** gRPC health checks and reflection. A proxy route may take their paths. */
  readonly isStandard?: boolean
  handle(exchange: HttpExchange): void | Promise<void>
}

type Responder = (exchange: HttpExchange, signal: AbortSignal) => Promise<void>

const inputBytesMax = 1_048_576
/** A request has this much time to arrive, besides the time of its call. */
const arrivalMs = 10_000
/** A disconnect is the only form that a timeout has in plain HTTP, and rollouts count timeouts. */
const gaveUp = { name: 'TimeoutError', message: 'the client disconnected' }
const policy = "default-src 'none'; style-src 'unsafe-inline'; frame-ancestors 'none'"

/** @throws {ConfigurationError} a package is missing, or a service has no form in Protocol Buffers. */
export async function createServiceEndpoints(
  node: HoldfastNode,
  routes: readonly ServiceRoute[],
  { name, bodyBytesMax, proxyHops, timeoutMs, health, fail, report }: EndpointOptions,
): Promise<readonly EndpointHandler[]> {
  const { disk, timers } = node.runtime
  const limits = { disk, bytesMax: Math.min(bodyBytesMax, inputBytesMax) }
  const handlers: EndpointHandler[] = []
  const exposed = routes.flatMap((route) => {
    const timed = { ...route, proxyHops, timeoutMs: route.timeoutMs ?? timeoutMs }
    const admit = createAuthorizer(node, route, proxyHops)
    const { name: service } = route.service
    return route.procedures.map((procedure) =>
      exposedProcedure(node, timed, procedure, admit, (exchange, cause, status) =>
        report(exchange, { route: exchange.target.split('?')[0] ?? '', service }, cause, status),
      ),
    )
  })

  function addEndpoint(
    path: string,
    procedure: ExposedProcedure | undefined,
    respond: Responder,
  ): void {
    async function handle(exchange: HttpExchange): Promise<void> {
      if (exchange.method !== 'POST') return fail(exchange, wrongMethod('POST'))
      const gone = new AbortController()
      const timer = timers.schedule((procedure?.timeoutMs ?? timeoutMs) + arrivalMs, () => {
        if (exchange.status === undefined)
          fail(exchange, problem(408, 'deadline-exceeded', 'unknown'))
      })
      exchange.onOver(() => {
        timer.cancel()
        gone.abort(isRpc(exchange) ? gaveUp.message : gaveUp)
      })
      await respond(exchange, gone.signal).catch((error) =>
        fail(exchange, toEndpointProblem(error)),
      )
    }
    const { route, isServed } = procedure ?? {}
    handlers.push({ path, route, isServed, isStandard: procedure === undefined, handle })
  }

  function addFile(path: string, type: string, text: string): void {
    const headers = { 'content-type': `${type}; charset=utf-8`, 'content-security-policy': policy }
    const handle = (exchange: HttpExchange): void =>
      exchange.method === 'GET' || exchange.method === 'HEAD'
        ? exchange.respond(200, headers, text)
        : fail(exchange, wrongMethod('GET, HEAD'))
    handlers.push({ path, handle })
  }

  const overHttp = exposed.filter(({ doors: protocols }) => protocols.includes('http'))
  for (const method of overHttp) {
    addEndpoint(httpPath(method), method, (exchange, signal) =>
      handleHttpCall(method, exchange, signal, limits),
    )
  }
  if (overHttp.length > 0) {
    addFile('/openapi.json', 'application/json', JSON.stringify(openApiDocument(name, overHttp)))
    addFile('/openapi', 'text/html', openApiPage(name, overHttp))
  }
  const overProto = exposed.filter(({ doors: protocols }) =>
    protocols.some((protocol) => protocol !== 'http'),
  )
  const services = new Map(
    overProto.map(({ route: { service } }) => [registeredName(service), service]),
  )
  if (services.size === 0) return handlers
  const { connectContext, connectMethods } = await import('./connect-endpoint.ts')
  const { standardMethods } = await import('./grpc/standard-services.ts')
  const context = connectContext(await loadConnectPackages(), limits)
  const files = [...services].map(([key, service]) =>
    protoFile(
      service,
      overProto.filter(({ route }) => registeredName(route.service) === key),
    ),
  )
  for (const file of files) {
    addFile(`/${file.package}.proto`, 'text/plain', protoText(file))
    for (const method of connectMethods(context, file))
      addEndpoint(method.path, method.procedure, method.handle)
  }
  for (const method of standardMethods(context, files, health, timers))
    addEndpoint(method.path, undefined, method.handle)
  return handlers
}

function wrongMethod(allow: string): Problem {
  const refused = problem(405, 'method-not-allowed', 'invalid', `Use ${allow}.`)
  return { ...refused, headers: { ...refused.headers, allow } }
}
