/**
 * Turns what a handler throws into a problem document (RFC 9457). That takes two decisions.
 *
 * 1. Whose fault is it? `callProblem` chooses the status, and blames the client only if the error is about the request.
 * 2. Did the request take effect? An error's outcome describes the one call that threw, and the handler may have written
 *    something before that call. So `errorReply` reports `unknown`, unless the error covers the whole request: the handler's
 *    own refusal, a rejection of the request (`rejected-request.ts`), or an error of our middleware before the handler began.
 *
 * Examples, for a POST:
 *
 *   the handler throws `refuse('sold out')`                   409, not-applied
 *   a call in the handler throws `unavailable`                504, unknown
 *   our middleware throws `unavailable`                       503, not-applied
 *   the handler passes an invalid option to a call            500, unknown
 *   the handler passes the body on, and a schema rejects it   400, unknown
 */

import { isDeepStrictEqual } from 'node:util'
import { isApplicationError } from '../../core/errors/application-errors.ts'
import { isHoldfastError, isOwnRefusal } from '../../core/errors/errors.ts'
import { rejectionStatusOf } from '../../core/errors/rejected-request.ts'
import { isNestingError, isTooDeep } from '../../core/values/nesting.ts'
import { mismatchOf } from '../../core/values/schema.ts'
import { type Problem, problem, problemOf } from '../../features/services/http/problem.ts'
import { type ExchangeState, jsonReply, type Reply, safeMethods } from './exchange.ts'
import { isOversizedInput } from './oversized-input.ts'

interface FailedRequest {
  readonly method?: string | undefined
  readonly url?: string | undefined
  /** As the framework has parsed it. */
  readonly body?: unknown
}

export function errorReply(error: unknown, state: ExchangeState, request: FailedRequest): Reply {
  const { method = '' } = request
  const { signal } = state
  // The request's own signal has interrupted a call, and the error of that call has the abort reason as its cause.
  if (signal?.aborted && readField(error, 'cause') === signal.reason) {
    return jsonReply(problem(504, 'deadline-exceeded', 'unknown'))
  }
  const status = httpStatusOf(error)
  if (status !== undefined && !isHoldfastError(error)) return jsonReply(httpProblem(error, status))
  const inner = callProblem(error, state, request)
  const isVerdict = isOwnRefusal(error) || rejectionStatusOf(error) !== undefined
  // On a retry with the same idempotency key, a verdict says nothing about the earlier attempt, which may have taken effect.
  const coversRequest = isVerdict ? state.isRetry !== true : error === state.middlewareError
  const result = coversRequest ? inner : withUnknownOutcome(inner, method)
  const { code, outcome, detail } = result.body
  // A Holdfast error to which the application has added a `status` keeps that status.
  return jsonReply(status === undefined ? result : problem(status, code, outcome, detail))
}

/** The problem for the call that threw, with the outcome of that call. */
function callProblem(
  error: unknown,
  { middlewareError }: ExchangeState,
  { body, url }: FailedRequest,
): Problem {
  if (!isHoldfastError(error)) return problemOf(error)
  const { code, outcome, message } = error
  if (code.startsWith('session-')) return problem(401, code, outcome, message)
  const rejection = rejectionStatusOf(error)
  if (rejection !== undefined) return problem(rejection, code, outcome, message)
  // A value that is too deep or too large is the client's fault only if the request itself contains such a value.
  if (isNestingError(error) && isTooDeep(body)) return problemOf(error)
  if (isOversizedInput(error, body, url)) return problem(400, code, outcome, message)
  // The handler chose the arguments of its own calls. Only an error that it constructs is a verdict on the request.
  const isBug =
    code === 'invalid-argument' && error !== middlewareError && !isApplicationError(error)
  const isOwnValue = code === 'schema-mismatch' && !isAboutRequest(error, body)
  return isBug || isOwnValue ? problem(500, code, outcome) : problemOf(error)
}

/**
 * Whether a schema mismatch is the client's fault. It is if the application asked for the validation itself, constructed the
 * error, or passed the body on unchanged. A mismatch of any other value is a bug in the handler.
 */
function isAboutRequest(error: object, body: unknown): boolean {
  const mismatch = mismatchOf(error)
  if (mismatch === undefined) return isApplicationError(error)
  if (mismatch.isRequested || isTooDeep(body)) return true
  return body !== undefined && isDeepStrictEqual(mismatch.value, body)
}

/** The message is shown only with `expose`, which `http-errors` sets for client errors. */
function httpProblem(error: unknown, status: number): Problem {
  const message = readField(error, 'expose') === true ? readField(error, 'message') : undefined
  const detail = typeof message === 'string' ? message : `The request failed with status ${status}.`
  return problem(status, 'http-error', 'unknown', detail)
}

/** Restates the problem of one call for the whole request, which may have had other effects. */
function withUnknownOutcome(inner: Problem, method: string): Problem {
  const { status, body } = inner
  const invitesRetry = status === 429 || status === 503
  // Clients and proxies resend a request after 429 and 503, which could repeat the effects of an unsafe method.
  if (invitesRetry && !safeMethods.has(method)) return problem(504, body.code, 'unknown')
  // The detail of these statuses is the standard sentence for the old outcome, such as "It is safe to send it again".
  const detail = invitesRetry || status >= 500 ? undefined : body.detail
  return { ...inner, body: problem(status, body.code, 'unknown', detail).body }
}

/** An error with a status of its own, as body parsers and routers throw it. It is left to the framework. */
export function isHttpError(error: unknown): boolean {
  return !isHoldfastError(error) && httpStatusOf(error) !== undefined
}

/** Checks the fields in the same order as Express. */
function httpStatusOf(error: unknown): number | undefined {
  return [readField(error, 'status'), readField(error, 'statusCode')].find(
    (status): status is number =>
      Number.isInteger(status) && Number(status) >= 400 && Number(status) <= 599,
  )
}

function readField(error: unknown, name: string): unknown {
  try {
    return Object(error)[name]
  } catch {
    return undefined // a getter that throws, or a revoked proxy
  }
}
