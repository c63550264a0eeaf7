/**
 * The failures of a gateway: the response to the client, the log line, and whether a request counts as failed.
 */
import { errorFields } from '../../../core/errors/describe-error.ts'
import type { Observer } from '../../../core/observability/observer.ts'
import type { HttpExchange } from '../../../core/runtime/http/exchange.ts'
import type { Problem, ProblemDocument } from '../http/problem.ts'
import { respondProblem } from '../http/rpc-problem.ts'
import type { UpstreamFailure } from './proxy-options.ts'

export interface Failures {
  fail(exchange: HttpExchange, problem: Problem): void
  report(
    exchange: HttpExchange,
    where: { readonly route: string; readonly service: string },
    failure: UpstreamFailure,
  ): void
  /** The endpoint's response is a server error, whatever its HTTP status. */
  markFailed(exchange: HttpExchange): void
  /** It got a server error in any protocol, or half a response. */
  hasFailed(exchange: HttpExchange): boolean
}

const sentences = { retried: 'another attempt follows', 'cut-off': 'the response was cut off' }

export function gatewayFailures(
  observer: Observer,
  gateway: string,
  documentOf?: (document: ProblemDocument) => object,
): Failures {
  const failed = new WeakSet<HttpExchange>()
  return {
    markFailed: (exchange) => void failed.add(exchange),
    hasFailed: (exchange) => (exchange.status ?? 0) >= 500 || failed.has(exchange),
    fail(exchange, problem) {
      if (problem.status >= 500) failed.add(exchange)
      observer.count('gatewayProblems', { gateway, status: String(problem.status) })
      respondProblem(exchange, problem, documentOf?.(problem.body))
    },
    report(exchange, where, { endpoint, cause, next }) {
      if (next === 'cut-off' || Number(next) >= 500) failed.add(exchange)
      // The stack of a socket error shows only Node's internals.
      const { errorStack: _, ...fields } = errorFields(cause)
      observer.event('gatewayUpstreamFailed', {
        gateway,
        method: exchange.method,
        ...where,
        endpoint,
        ...fields,
        next: typeof next === 'number' ? `the client got ${next}` : sentences[next],
      })
    },
  }
}
