/**
 * RPC errors of 0.1. The current protocol folds error codes into a fixed set, so a handler's own code travels in the
 * details, and the client makes the error of 0.1 from it.
 */
import {
  type ErrorOptions,
  HoldfastError,
  isHoldfastError,
  isRefusal,
  type Outcome,
  OutcomeUnknownError,
  refuse,
  UnavailableError,
} from '../../errors.ts'
import * as current from '../../services/rpc/rpc-error.ts'
import { KeyReusedError } from '../errors.ts'

/**
 * The peer sent bytes that are not this protocol. The connection is closed.
 * @deprecated Use `refuse()` and the error codes of `holdfast/services`.
 */
export class RpcProtocolError extends HoldfastError {
  constructor(message: string, options?: ErrorOptions) {
    super('rpc-protocol', 'unknown', message, options)
  }
}

/**
 * No connection to the endpoint: the request never left. `details.retryAfterMs` may say when to try.
 * @deprecated Use `refuse()` and the error codes of `holdfast/services`.
 */
export class EndpointUnreachableError extends UnavailableError {}

/**
 * The server refused before doing anything. `details.retryAfterMs` is its guess of a better time.
 * @deprecated Use `refuse()` and the error codes of `holdfast/services`.
 */
export class OverloadedError extends HoldfastError {
  constructor(message: string, options?: ErrorOptions) {
    super('overloaded', 'not-applied', message, options)
  }
}

/**
 * The server serves no such service, version or procedure.
 * @deprecated Use `refuse()` and the error codes of `holdfast/services`.
 */
export class UnimplementedError extends HoldfastError {
  constructor(message: string, options?: ErrorOptions) {
    super('unimplemented', 'invalid', message, options)
  }
}

/**
 * A refusal by the application, thrown by a procedure: `code` is its own word (`card-declined`). It
 * reaches the caller as this class. With `not-applied` the procedure vouches that nothing happened, and
 * a retry policy may try again; the default `invalid` is never retried.
 * @deprecated Use `refuse()` and the error codes of `holdfast/services`.
 */
export class RpcApplicationError extends HoldfastError {
  constructor(code: string, message: string, options: ErrorOptions & { outcome?: Outcome } = {}) {
    super(code, options.outcome ?? 'invalid', message, options)
  }
}

/**
 * A failure on the other side that has no class here; `code` and `outcome` say what is known.
 * @deprecated Use `refuse()` and the error codes of `holdfast/services`.
 */
export class RpcRemoteError extends HoldfastError {}

/** The key in the details. */
const origin = 'holdfastOrigin'
/** The protocol drops details of more than 4_096 characters, and the origin must survive. */
const detailsLengthMax = 3_800

/** What a handler of 0.1 threw, in the form that reaches a client with its code. */
export function sendable(error: unknown): unknown {
  if (!isHoldfastError(error) || error.code === 'refused') return error
  const { message, outcome } = error
  const code = error.code.slice(0, 128)
  const application = error instanceof RpcApplicationError
  const details = { ...bounded(error.details), [origin]: { code, application } }
  // A current client sees a business error as a refusal, as it does from a server of 0.1.
  if (application && outcome === 'invalid') return refuse(message, { code, ...details })
  // An inner call that was not applied says nothing about the handler as a whole.
  const declared = application || outcome === 'invalid' ? outcome : 'unknown'
  return new current.DeclaredOutcomeError(code, declared, message, { cause: error, details })
}

function bounded(details: HoldfastError['details']): HoldfastError['details'] {
  try {
    const text = JSON.stringify(details, (_, value) =>
      typeof value === 'bigint' ? `${value}` : value,
    )
    if (text.length <= detailsLengthMax) return details
  } catch {
    // Circular.
  }
  return { truncated: true }
}

const classes = new Map<string, new (message: string, options: ErrorOptions) => HoldfastError>([
  ['overloaded', OverloadedError],
  ['unimplemented', UnimplementedError],
  ['rpc-protocol', RpcProtocolError],
  ['key-reused', KeyReusedError],
])

/** Throws what a client of 0.1 threw for this error of the current client. */
export function rethrowRemote(error: unknown): never {
  throw isHoldfastError(error) ? received(error) : error
}

function received(error: HoldfastError): HoldfastError {
  const { message } = error
  const { [origin]: sent, ...details }: Record<string, unknown> = error.details
  let { cause } = error
  if (cause instanceof AggregateError && Array.isArray(details.codes)) {
    const attempts = cause.errors.map(received)
    details.codes = attempts.map(({ code }) => code)
    cause = new AggregateError(attempts)
  }
  const { code = formerCode(error), application = isRefusal(error) } = (sent ?? {}) as {
    code?: string
    application?: boolean
  }
  if (application) {
    const { code: own, ...rest } = details
    const outcome = error.code === 'refused' ? 'invalid' : error.outcome
    return new RpcApplicationError(code, message, {
      cause,
      details: own === code ? rest : details,
      outcome,
    })
  }
  if (error instanceof current.EndpointUnreachableError) {
    return new EndpointUnreachableError(message, { cause, details })
  }
  if (sent === undefined && code === error.code && cause === error.cause) return error
  const Known = classes.get(code)
  const rebuilt = Known
    ? new Known(message, { cause, details })
    : current.rebuildError(code, error.outcome, message, { cause, details })
  if (rebuilt.code === code && rebuilt.outcome === error.outcome) return rebuilt
  return new RpcRemoteError(code, error.outcome, message, { cause, details })
}

function formerCode(error: HoldfastError): string {
  // A ported handler throws `refuse(message, { code })`.
  if (error.code === 'refused' && typeof error.details.code === 'string') return error.details.code
  if (error instanceof current.OverloadedError) return 'overloaded'
  if (error instanceof current.UnimplementedError) return 'unimplemented'
  if (error instanceof current.RpcProtocolError) return 'rpc-protocol'
  if (error.code === 'id-reused') return 'key-reused'
  const isInternal =
    error instanceof OutcomeUnknownError && error.message.startsWith('the procedure failed')
  return isInternal ? 'internal' : error.code
}
