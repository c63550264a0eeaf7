/**
 * Failures of the NATS client and answers of JetStream, sorted by outcome. The connection comes from the user's own
 * package, of any version, so its errors are recognised by their text and not by their class.
 */
import { JetStreamApiError } from '@nats-io/jetstream'
import { errorMessage } from '../../core/errors/describe-error.ts'
import {
  ConfigurationError,
  InvalidArgumentError,
  isHoldfastError,
  LimitExceededError,
  OutcomeUnknownError,
  StoreBusyError,
  UnavailableError,
} from '../../core/errors/errors.ts'

/** The values of `err_code` in JetStream responses. */
export const codes = {
  noStream: [10059],
  streamExists: [10058],
  subjectsOverlap: [10065],
  noConsumer: [10014],
  consumerExists: [10013, 10148],
  noMessage: [10037, 10043, 10057],
  notClustered: [10074],
  maxBytesRequired: [10113],
  ackPendingLimited: [10121],
} as const

/** Out of memory or storage, in the server or the account, or too many requests. */
const busy = [10002, 10023, 10028, 10047, 10167]
/** JetStream is off, or refuses the configuration of a stream. */
const misconfigured = [10039, 10052, 10074, 10076]
/** Too few servers are up, or the stream or consumer is offline. */
const offline = [10005, 10118, 10119, 10194, 10195]
const tooLarge = [10054, 10097]
const storeFailed = 10077

const publishRefused = /permissions violation for publish/i
/** The package `nats` 2 gives the bare status. */
const noResponders = /no responders|^503$/i

const causeOf = (error: unknown): unknown => (isHoldfastError(error) ? error.cause : undefined)

function findApiError(error: unknown): JetStreamApiError | undefined {
  if (error instanceof JetStreamApiError) return error
  return error instanceof Error ? findApiError(error.cause) : undefined
}

export const hasCode = (error: unknown, expected: readonly number[]): boolean =>
  expected.includes(findApiError(error)?.code ?? 0)

export const isNoResponders = (error: unknown): boolean =>
  noResponders.test(errorMessage(causeOf(error)))

/**
 * Wraps an optional request.
 * @returns `undefined` if the user lacks the permission.
 */
export function ifPermitted<Result>(call: Promise<Result>): Promise<Result | undefined> {
  return call.catch((error: unknown) => {
    if (publishRefused.test(errorMessage(causeOf(error)))) return undefined
    throw error
  })
}

export const permissionError = (text: string, cause?: unknown): Error =>
  new ConfigurationError(`NATS refuses this user: ${text}`, { cause })

/** @param isWrite whether the user's operation may have happened if the request has arrived. */
export function requestError(subject: string, cause: unknown, isWrite: boolean): Error {
  const text = errorMessage(cause)
  // If only the subscription was denied, the request has arrived but its reply cannot.
  if (publishRefused.test(text) || (!isWrite && /permissions violation/i.test(text))) {
    return permissionError(text, cause)
  }
  if (noResponders.test(text)) {
    return new UnavailableError(
      `nothing in NATS answers on ${subject}; check that JetStream is enabled and that the stream has a leader`,
      { cause },
    )
  }
  if (/max_payload/i.test(text)) {
    const message = `the message for ${subject} is larger than max_payload of NATS`
    return new InvalidArgumentError(message, { cause })
  }
  const Failure = isWrite && !/draining/i.test(text) ? OutcomeUnknownError : UnavailableError
  return new Failure(`NATS did not answer on ${subject}: ${text}`, { cause })
}

/** @param action completes "JetStream refused to …". */
export function jetStreamError(action: string, cause: unknown, isWrite: boolean): Error {
  if (isHoldfastError(cause)) return cause
  const Uncertain = isWrite ? OutcomeUnknownError : UnavailableError
  const apiError = findApiError(cause)
  if (apiError === undefined) {
    return new Uncertain(`JetStream failed to ${action}: ${errorMessage(cause)}`, { cause })
  }
  const { code, status, message } = apiError
  const text = `JetStream refused to ${action}: ${message} (${code})`
  if (busy.includes(code)) return new StoreBusyError(text, { cause })
  if (tooLarge.includes(code)) {
    return new InvalidArgumentError(`${text}; see max_msg_size of the stream`, { cause })
  }
  if (code === storeFailed && /maximum (messages|bytes)|too? large/.test(message)) {
    return new LimitExceededError(text, { cause })
  }
  if (status === 404 || offline.includes(code)) return new UnavailableError(text, { cause })
  if (status === 400 || misconfigured.includes(code)) return new ConfigurationError(text, { cause })
  return new Uncertain(text, { cause })
}
