/**
 * Problem details (RFC 9457): an error as an HTTP response that says whether the request took effect.
 *
 *   invalid 400 · id reused 422 · refusal 409 · limit 429 · not applied 503 · unknown 504 · our own fault 500
 *
 * Only errors about the request and refusals keep their words. Other messages name hosts, tables and files, so a
 * fixed sentence takes their place. Stacks, causes and the details of other errors never leave.
 */

import { isHoldfastError, type Outcome } from '../../../core/errors/errors.ts'
import { innerOutcomeOf } from '../../../core/errors/inner-outcome.ts'

export interface Problem {
  readonly status: number
  /** Names in lower case. */
  readonly headers: Readonly<Record<string, string>>
  /** To be sent as JSON. */
  readonly body: ProblemDocument
}

/** It has no `type`, which means `about:blank`: programs decide by `code` and `outcome`. */
export interface ProblemDocument {
  readonly title: string
  readonly status: number
  readonly detail: string
  readonly code: string
  readonly outcome: Outcome
}

const titles: Readonly<Record<number, string>> = {
  400: 'Bad Request',
  401: 'Unauthorized',
  403: 'Forbidden',
  404: 'Not Found',
  405: 'Method Not Allowed',
  408: 'Request Timeout',
  409: 'Conflict',
  413: 'Content Too Large',
  415: 'Unsupported Media Type',
  422: 'Unprocessable Content',
  429: 'Too Many Requests',
  500: 'Internal Server Error',
  501: 'Not Implemented',
  502: 'Bad Gateway',
  503: 'Service Unavailable',
  504: 'Gateway Timeout',
}

/** The codes whose messages are written for the caller. */
const publicCodes: ReadonlyMap<string, number> = new Map([
  ['invalid-argument', 400],
  ['schema-mismatch', 400],
  ['id-reused', 422],
  ['refused', 409],
])

const sentences: Readonly<Record<Outcome, string>> = {
  'not-applied': 'The request was not applied. It is safe to send it again.',
  unknown: 'The request may have been applied. Repeat it only with the same idempotency key.',
  invalid: 'The server cannot do this in its present state.',
}

const detailLengthMax = 1_024

/**
 * The outcome is that of the operation that threw. A handler that has changed something else before must not let
 * `not-applied` pass as its own. Never throws.
 */
export function problemOf(error: unknown): Problem {
  if (!isHoldfastError(error)) return problem(500, 'internal', 'unknown')
  const { code, outcome, message, details } = error
  const status = publicCodes.get(code)
  // An inner call of the handler was wrong, which is not the fault of this request. A reused key is.
  if (outcome === 'unknown' && innerOutcomeOf(error) === 'invalid' && code !== 'id-reused') {
    return problem(500, status === undefined ? 'internal' : code, outcome)
  }
  if (status !== undefined) return problem(status, code, outcome, message)
  // A wrong configuration and damaged data are `invalid` too, but the caller can do nothing about them.
  if (outcome === 'invalid') return problem(500, 'internal', outcome)
  if (outcome === 'unknown') return problem(504, code, outcome)
  const later = problem(code === 'limit-exceeded' ? 429 : 503, code, outcome)
  const seconds = Math.ceil(Number(details.retryAfterMs) / 1_000)
  if (!Number.isSafeInteger(seconds) || seconds < 1) return later
  return { ...later, headers: { ...later.headers, 'retry-after': String(seconds) } }
}

/** A problem that no error stands for, such as a path without a route. The caller sees `detail`. */
export function problem(
  status: number,
  code: string,
  outcome: Outcome,
  detail: string = sentences[outcome],
): Problem {
  const title = titles[status] ?? 'Error'
  return {
    status,
    headers: {
      'content-type': 'application/problem+json',
      'cache-control': 'no-store',
      ...((status === 429 || status === 503) && { 'retry-after': '1' }),
    },
    body: { title, status, detail: detail.slice(0, detailLengthMax), code, outcome },
  }
}
