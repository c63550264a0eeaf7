/**
 * The service endpoints of a gateway: one exact path for each exposed procedure and protocol, and the files that describe
 * them.
 */

import type { HoldfastNode } from '../../ports/node.ts'
import type { HttpExchange } from '../../runtime/http/exchange.ts'
import { type Problem, problem } from '../http/problem.ts'
import { registeredName } from '../rpc/service.ts'
import { loadConnectPackages } from './connect-packages.ts'
import {
  admission,
  doorProblem,
  type ExposedProcedure,
  exposedProcedure,
} from './exposed-procedure.ts'
import { answerHttp, httpPath } from './http-door.ts'
import { openApiDocument, openApiPage } from './openapi.ts'
import { protoFile, protoText } from './proto-file.ts'
import type { ServiceRoute } from './service-route.ts'

export interface DoorOptions {
  /** The name of the gateway. */
  readonly name: string
  readonly bodyBytesMax: number
  readonly proxyHops: number
  /** For routes that name none. */
  readonly timeoutMs: number
  fail(exchange: HttpExchange, problem: Problem): void
  /** A call has failed through no fault of its caller. */
  report(
    exchange: HttpExchange,
    where: { route: string; service: string },
    cause: unknown,
    status: number,
  ): void
}

export interface DoorHandler {
  readonly path: string
  /** `undefined` for a description. */
  readonly route?: ServiceRoute
  handle(exchange: HttpExchange): void | Promise<void>
}

type Answer = (exchange: HttpExchange, signal: AbortSignal) => Promise<void>

const inputBytesMax = 1_048_576
/** A request has this much time to arrive, besides the time of its call. */
const arrivalMs = 10_000
const policy = "default-src 'none'; style-src 'unsafe-inline'; frame-ancestors 'none'"

/** @throws {ConfigurationError} a package is missing, or a service has no form in Protocol Buffers. */
export async function serviceDoors(
  node: HoldfastNode,
  routes: readonly ServiceRoute[],
  { name, bodyBytesMax, proxyHops, timeoutMs, fail, report }: DoorOptions,
): Promise<readonly DoorHandler[]> {
  const bytesMax = Math.min(bodyBytesMax, inputBytesMax)
  const handlers: DoorHandler[] = []
  const exposed = routes.flatMap((route) => {
    const timed = { ...route, proxyHops, timeoutMs: route.timeoutMs ?? timeoutMs }
    const admit = admission(node, route, proxyHops)
    const { name: service } = route.service
    return route.procedures.map((procedure) =>
      exposedProcedure(node, timed, procedure, admit, (exchange, cause, status) =>
        report(exchange, { route: exchange.target.split('?')[0] ?? '', service }, cause, status),
      ),
    )
  })

  function addDoor(path: string, procedure: ExposedProcedure, answer: Answer): void {
    async function handle(exchange: HttpExchange): Promise<void> {
      if (exchange.method !== 'POST') return fail(exchange, wrongMethod('POST'))
      const gone = new AbortController()
      const timer = node.runtime.timers.schedule(procedure.timeoutMs + arrivalMs, () =>
        fail(exchange, problem(408, 'deadline-exceeded', 'unknown')),
      )
      exchange.onOver(() => {
        timer.cancel()
        gone.abort('the client disconnected')
      })
      await answer(exchange, gone.signal).catch((error) => fail(exchange, doorProblem(error)))
    }
    handlers.push({ path, route: procedure.route, handle })
  }

  function addFile(path: string, type: string, text: string): void {
    const headers = { 'content-type': `${type}; charset=utf-8`, 'content-security-policy': policy }
    const handle = (exchange: HttpExchange): void =>
      exchange.method === 'GET' || exchange.method === 'HEAD'
        ? exchange.respond(200, headers, text)
        : fail(exchange, wrongMethod('GET, HEAD'))
    handlers.push({ path, handle })
  }

  const overHttp = exposed.filter(({ doors }) => doors.includes('http'))
  for (const one of overHttp) {
    addDoor(httpPath(one), one, (exchange, signal) =>
      answerHttp(one, exchange, { signal, bytesMax }),
    )
  }
  if (overHttp.length > 0) {
    addFile('/openapi.json', 'application/json', JSON.stringify(openApiDocument(name, overHttp)))
    addFile('/openapi', 'text/html', openApiPage(name, overHttp))
  }
  const overProto = exposed.filter(({ doors }) => doors.some((door) => door !== 'http'))
  const services = new Map(
    overProto.map(({ route: { service } }) => [registeredName(service), service]),
  )
  for (const [key, service] of services) {
    const { connectMethods } = await import('./connect-door.ts')
    const packages = await loadConnectPackages()
    const file = protoFile(
      service,
      overProto.filter(({ route }) => registeredName(route.service) === key),
    )
    addFile(`/${file.package}.proto`, 'text/plain', protoText(file))
    for (const one of connectMethods(packages, file, bytesMax))
      addDoor(one.path, one.procedure, one.answer)
  }
  return handlers
}

function wrongMethod(allow: string): Problem {
  const refused = problem(405, 'method-not-allowed', 'invalid', `Use ${allow}.`)
  return { ...refused, headers: { ...refused.headers, allow } }
}
