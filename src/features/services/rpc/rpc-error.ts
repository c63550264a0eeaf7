/**
 * The errors of RPC. They are sent as code, outcome, message and details. Stack traces stay on the server.
 */

import {
  CancelledError,
  CapabilityMissingError,
  ClosedError,
  ConfigurationError,
  CorruptDataError,
  DeadlineExceededError,
  type ErrorOptions,
  FormatTooNewError,
  type HoldfastError,
  InvalidArgumentError,
  KeyReusedError,
  LeaseLostError,
  LimitExceededError,
  type Outcome,
  OutcomeUnknownError,
  Refusal,
  SchemaMismatchError,
  StoreBusyError,
  UnavailableError,
} from '../../../core/errors/errors.ts'
import { markCrossed } from '../../../core/errors/inner-outcome.ts'

/** The peer sent bytes that are not this protocol. The connection is closed. */
export class RpcProtocolError extends OutcomeUnknownError {}

/** There is no connection to the endpoint, so the request was not sent. `details.retryAfterMs` may say when to retry. */
export class EndpointUnreachableError extends UnavailableError {}

/** The server refused before doing anything. `details.retryAfterMs` is its guess of a better time. */
export class OverloadedError extends LimitExceededError {}

/** The server serves no such service, version or procedure. */
export class UnimplementedError extends CapabilityMissingError {}

type ErrorClass = new (message: string, options: ErrorOptions) => HoldfastError

const classes: ReadonlyMap<string, ErrorClass> = new Map<string, ErrorClass>([
  ['unavailable', UnavailableError],
  ['busy', StoreBusyError],
  ['limit-exceeded', OverloadedError],
  ['cancelled', CancelledError],
  ['closed', ClosedError],
  ['lease-lost', LeaseLostError],
  ['refused', Refusal],
  ['outcome-unknown', OutcomeUnknownError],
  ['invalid-argument', InvalidArgumentError],
  ['schema-mismatch', SchemaMismatchError],
  ['capability-missing', UnimplementedError],
  ['configuration', ConfigurationError],
  ['id-reused', KeyReusedError],
  ['corrupt-data', CorruptDataError],
  ['format-too-new', FormatTooNewError],
])

const byOutcome: Readonly<Record<Outcome, ErrorClass>> = {
  'not-applied': UnavailableError,
  unknown: OutcomeUnknownError,
  invalid: InvalidArgumentError,
}

/** The error of this code, if that code can have this outcome; else the plain one of the outcome. */
export function rebuildError(
  code: string,
  outcome: Outcome,
  message: string,
  options: ErrorOptions = {},
): HoldfastError {
  if (code === 'deadline-exceeded' && outcome !== 'invalid') {
    return new DeadlineExceededError(outcome, message, options)
  }
  const CodeClass = classes.get(code)
  const error = CodeClass && new CodeClass(message, options)
  return error?.outcome === outcome ? markCrossed(error) : new byOutcome[outcome](message, options)
}
