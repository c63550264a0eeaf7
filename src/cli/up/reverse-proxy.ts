/**
 * The reverse proxy of `holdfast up`: that of the gateway, over the ready instances of the plan's front service, so that
 * the public port outlives every one of them. A request goes to another instance only if the first one has not got it.
 */
import { silentObserver as observer } from '../../observability/observer.ts'
import type { HttpExchange } from '../../runtime/http/exchange.ts'
import { type HttpExchanges, httpExchanges } from '../../runtime/nodejs/http/http-exchange.ts'
import { nodeRuntime } from '../../runtime/nodejs/node-runtime.ts'
import { roundRobin } from '../../services/balancing/balancer.ts'
import { endpointAt } from '../../services/endpoint.ts'
import { endpointPool } from '../../services/gateway/endpoint-pool.ts'
import { originOf } from '../../services/gateway/forwarding.ts'
import { reverseProxy } from '../../services/gateway/reverse-proxy.ts'
import { type Problem, problem } from '../../services/http/problem.ts'
import type { Supervisor } from './supervisor.ts'

/** An instance that is paused must not hold clients for ever. */
const rules = { timeoutMs: 15_000, attemptsMax: 1, idempotent: false, isSticky: false }
/** The front service limits its bodies itself. */
const limits = { bodyBytesMax: Number.POSITIVE_INFINITY, idleMs: 60_000 }
/** Beyond that, clients are asked to come back. */
const inFlightMax = 512

export function frontProxy(supervisor: Supervisor, front: string): HttpExchanges {
  const runtime = nodeRuntime()
  const pool = endpointPool(roundRobin(), { runtime, observer, service: front })
  supervisor.subscribe(() => {
    const ready = supervisor
      .statuses()
      .filter((one) => one.service === front && one.state === 'ready')
    pool.update(ready.flatMap(({ httpAddress }) => httpAddress ?? []).map(endpointAt))
  })
  const pass = reverseProxy({ runtime, observer, route: '/*', pool, fail, ...rules })
  let inFlight = 0
  const ended = (): void => void inFlight--
  return httpExchanges(limits, (exchange) => {
    if (inFlight >= inFlightMax) return fail(exchange, problem(503, 'overloaded', 'not-applied'))
    inFlight += 1
    exchange.onOver(ended)
    pass(exchange, originOf(exchange, 0))
  })
}

/** In the shape of all other errors on this port. */
function fail(exchange: HttpExchange, { body: { code, detail, outcome } }: Problem): void {
  const headers = { 'content-type': 'application/json; charset=utf-8', 'retry-after': '1' }
  exchange.respond(503, headers, JSON.stringify({ error: { code, message: detail, outcome } }))
}
