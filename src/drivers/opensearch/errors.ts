/**
 * What OpenSearch's failures mean. A whole request and one item of a batch fail in the same shape.
 */
import { errorMessage } from '../../core/errors/describe-error.ts'
import {
  ConfigurationError,
  type HoldfastError,
  InvalidArgumentError,
  LimitExceededError,
  OutcomeUnknownError,
  StoreBusyError,
  UnavailableError,
} from '../../core/errors/errors.ts'

export interface Failure {
  /** An item of `_mget` has none. */
  readonly status?: number | undefined
  /** `{ type, reason }` from OpenSearch, or anything from a proxy. */
  readonly error: unknown
  readonly cause?: unknown
}

function describeFailure({ error, cause }: Failure): string {
  if (typeof error === 'string') return error.trim().slice(0, 300)
  const { type, reason, message, Message, root_cause, caused_by } = Object(error)
  const inner = root_cause?.[0] ?? caused_by
  const parts = [type, reason ?? message ?? Message, inner?.reason !== reason && inner?.reason]
  const detail = parts.filter((part) => typeof part === 'string').join(': ')
  return detail === '' && cause !== undefined ? errorMessage(cause) : detail.slice(0, 1_000)
}

/** Whether a request failed with this type of exception or this status. */
export function failedWith(error: unknown, wanted: string | number): boolean {
  const { type, status } = Object(Object(error).details)
  return type === wanted || status === wanted
}

export function responseError(failure: Failure, isWrite: boolean): HoldfastError {
  const { status = 503, cause } = failure
  const { type } = Object(failure.error)
  const detail = describeFailure(failure)
  const message = `OpenSearch answered ${failure.status ?? 'with an error'}${detail && `: ${detail}`}`
  const options = { cause, details: { status, ...(typeof type === 'string' && { type }) } }
  // The type is checked first, because a blocked index has the same status as a missing permission or throttling.
  if (type === 'cluster_block_exception' && status < 500) {
    return /disk usage|flood/i.test(detail)
      ? new LimitExceededError(`${message}; free disk space on its nodes`, options)
      : new UnavailableError(`${message}; the index is blocked`, options)
  }
  if (status === 413) return new LimitExceededError(`${message}; the request is too large`, options)
  if (status === 429) return new StoreBusyError(message, options)
  if (status >= 500 && isWrite) return new OutcomeUnknownError(message, options)
  if (status === 401 || status === 403 || type === 'security_exception')
    return new ConfigurationError(`${message}; check the login and its permissions`, options)
  if (type === 'illegal_argument_exception' && /no write index|more than one index/.test(detail))
    return new ConfigurationError(`${message}; expected an alias of exactly one index`, options)
  if (status === 400 && /Limit of total fields|maximum shards open/.test(detail))
    return new LimitExceededError(message, options)
  if (status === 400 && type !== 'index_closed_exception')
    return new InvalidArgumentError(message, options)
  return new UnavailableError(message, options)
}

/** The request may have been sent, but no response arrived. */
export function noResponseError(cause: unknown, isWrite: boolean): HoldfastError {
  const message = `OpenSearch did not answer: ${errorMessage(cause)}`
  return isWrite
    ? new OutcomeUnknownError(message, { cause })
    : new UnavailableError(message, { cause })
}
