/**
 * Encodes errors for the wire. The client rebuilds the error class from the code, so callers see the same errors as with a
 * local driver.
 */
import {
  CancelledError,
  CapabilityMissingError,
  ConfigurationError,
  CorruptDataError,
  type ErrorOptions,
  type HoldfastError,
  InvalidArgumentError,
  isHoldfastError,
  KeyReusedError,
  LeaseLostError,
  LimitExceededError,
  OutcomeUnknownError,
  StoreBusyError,
  UnavailableError,
} from '../../../core/errors/errors.ts'

/** Redirects the client, which must connect to another member. */
export const movedCode: string = 'moved'

const classes: Readonly<
  Record<string, new (message: string, options?: ErrorOptions) => HoldfastError>
> = {
  'invalid-argument': InvalidArgumentError,
  'capability-missing': CapabilityMissingError,
  configuration: ConfigurationError,
  'corrupt-data': CorruptDataError,
  'id-reused': KeyReusedError,
  unavailable: UnavailableError,
  busy: StoreBusyError,
  'limit-exceeded': LimitExceededError,
  cancelled: CancelledError,
  'lease-lost': LeaseLostError,
  'outcome-unknown': OutcomeUnknownError,
  // To a client, a closed store on the server means that the server is unavailable.
  closed: UnavailableError,
  [movedCode]: UnavailableError,
}

export interface WireError {
  readonly code: string
  readonly message: string
  /** With `moved`, the address of the leader if it is known. */
  readonly to?: string
  /** Why a change of members was refused. */
  readonly reason?: string
}

/** @returns `undefined` for anything but a Holdfast error, which indicates a bug. */
export function toWireError(error: unknown): WireError | undefined {
  if (!isHoldfastError(error)) return undefined
  const { moved, to, reason } = error.details
  if (moved === true) {
    return { code: movedCode, message: error.message, ...(typeof to === 'string' ? { to } : {}) }
  }
  return { code: error.code, message: error.message, ...(typeof reason === 'string' && { reason }) }
}

export function fromWireError({ code, message, to, reason }: WireError): HoldfastError {
  const ErrorClass = classes[code] ?? OutcomeUnknownError
  if (reason !== undefined) return new ErrorClass(message, { details: { reason } })
  return new ErrorClass(message, to === undefined ? {} : { details: { to } })
}
