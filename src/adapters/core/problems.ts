/**
 * Problem documents for what handlers throw. The outcome of an error is that of one call, and the handler may have written
 * something before it: only a refusal, or an error of our own middleware before the handler, says that nothing happened.
 */
import { isHoldfastError, isRefusal } from '../../errors.ts'
import { type Problem, problem, problemOf } from '../../services/http/problem.ts'
import { type ExchangeState, jsonReply, type Reply, safeMethods } from './exchange.ts'

export function errorReply(error: unknown, state: ExchangeState, method = ''): Reply {
  const { signal } = state
  if (signal?.aborted && fieldOf(error, 'cause') === signal.reason) {
    return jsonReply(problem(504, 'deadline-exceeded', 'unknown'))
  }
  const ofCall =
    isHoldfastError(error) && error.code.startsWith('session-')
      ? problem(401, error.code, error.outcome, error.message)
      : problemOf(error)
  const isOfRequest = isRefusal(error) ? state.isRetry !== true : error === state.middlewareError
  return jsonReply(isOfRequest ? ofCall : inDoubt(ofCall, method))
}

function inDoubt(ofCall: Problem, method: string): Problem {
  const { status, body } = ofCall
  const invitesRetry = status === 429 || status === 503
  // Clients and proxies send a request again after these two.
  if (invitesRetry && !safeMethods.has(method)) return problem(504, body.code, 'unknown')
  const detail = invitesRetry || status >= 500 ? undefined : body.detail
  return { ...ofCall, body: problem(status, body.code, 'unknown', detail).body }
}

/** An error with a status of its own, as body parsers and routers throw it. It is left to the framework. */
export function isHttpError(error: unknown): boolean {
  return !isHoldfastError(error) && Number.isInteger(fieldOf(error, 'statusCode'))
}

function fieldOf(error: unknown, name: string): unknown {
  try {
    return Object(error)[name]
  } catch {
    return undefined // a getter that throws, or a revoked proxy
  }
}
