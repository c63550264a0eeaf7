/**
 * Problem documents for what handlers throw: those of `problemOf`, and 401 for a request without a session.
 */
import { isHoldfastError } from '../../errors.ts'
import { problem, problemOf } from '../../services/http/problem.ts'
import { type ExchangeState, jsonReply, type Reply } from './exchange.ts'

export function errorReply(error: unknown, { signal }: ExchangeState): Reply {
  // A cancelled wait says `not-applied` about itself, but the handler may have done much before it.
  if (signal?.aborted && error instanceof Error && error.cause === signal.reason) {
    return jsonReply(problem(504, 'deadline-exceeded', 'unknown'))
  }
  if (isHoldfastError(error) && error.code.startsWith('session-')) {
    return jsonReply(problem(401, error.code, error.outcome, error.message))
  }
  return jsonReply(problemOf(error))
}

/** An error with a status of its own, as body parsers and routers throw it. It is left to the framework. */
export function isHttpError(error: unknown): boolean {
  return !isHoldfastError(error) && Number.isInteger(Object(error).statusCode)
}
