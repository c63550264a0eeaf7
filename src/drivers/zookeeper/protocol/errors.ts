/**
 * ZooKeeper's errors, classified by whether the operation may have taken effect.
 */
import {
  ConfigurationError,
  type HoldfastError,
  InvalidArgumentError,
  LimitExceededError,
  OutcomeUnknownError,
  StoreBusyError,
  UnavailableError,
} from '../../../core/errors/errors.ts'

const reasons = {
  [-101]: 'no-node',
  [-103]: 'other-version',
  [-108]: 'ephemeral-parent',
  [-110]: 'node-exists',
  [-111]: 'not-empty',
} as const

export type Reason = (typeof reasons)[keyof typeof reasons]

/** The state of a znode does not allow the operation. Callers often expect this error. */
export class NodeRefusedError extends UnavailableError {
  readonly reason: Reason

  constructor(reason: Reason) {
    super(`ZooKeeper refused: ${reason}`, { details: { reason } })
    this.reason = reason
  }
}

/** The session has expired, by the local clock or on the server. Its ephemeral znodes are or will be deleted. */
export class SessionOverError extends UnavailableError {}

/** Returns a `catch` handler that turns the expected errors into `fallback`. */
export function fallbackOn<Reply>(
  expected: Reason | readonly Reason[],
  fallback: Reply,
): (error: unknown) => Reply {
  const reasonsExpected = [expected].flat()
  return (error) => {
    if (error instanceof NodeRefusedError && reasonsExpected.includes(error.reason)) return fallback
    throw error
  }
}

/** Returns a `catch` handler that turns an expired session into `fallback`. */
export function fallbackOnExpiry<Reply>(fallback: Reply): (error: unknown) => Reply {
  return (error) => {
    if (error instanceof SessionOverError) return fallback
    throw error
  }
}

export const sessionExpired = -112
const loginFailed = -115
/** The session lives on another connection: this one is of no use. */
export const sessionMoved = -118
const loginRequired = -124

/** The server has refused the whole session, and applies none of its requests. */
export const refusesSession = (code: number): boolean =>
  code === loginFailed || code === loginRequired

export function errorForCode(code: number, path?: string): HoldfastError {
  const reason = (reasons as Readonly<Record<number, Reason | undefined>>)[code]
  if (reason !== undefined) return new NodeRefusedError(reason)
  const message = `ZooKeeper refused ${path ? `${JSON.stringify(path.slice(0, 200))} ` : ''}with code ${code}`
  switch (code) {
    case -8:
    case -114:
      return new InvalidArgumentError(`${message}: the arguments or the access list are wrong`)
    case -6:
      return new ConfigurationError(
        `${message}: it lacks this operation; expected ZooKeeper 3.5.5 or newer`,
      )
    case -102:
      return new ConfigurationError(
        `${message}: this user lacks the permission; check the login and the ACLs of that znode and its parent`,
      )
    case loginFailed:
      return new ConfigurationError(`${message}: it does not accept the digest login`)
    case loginRequired:
      return new ConfigurationError(
        `${message}: it requires SASL or another login (sessionRequireClientSASLAuth, enforce.auth.schemes); ` +
          'this driver has no SASL, and logs in with digest (user, password) or x509 (tls)',
      )
    case sessionExpired:
      return new SessionOverError('the session of ZooKeeper has expired')
    case -125:
      return new LimitExceededError(`${message}: the hard quota of znodes or bytes is used up`)
    case -127:
      return new StoreBusyError(`${message}: it is overloaded, and has throttled the request`)
    // System and marshalling errors, a lost connection and timeouts can follow the write.
    case -1:
    case -2:
    case -3:
    case -4:
    case -5:
    case -7:
    case -122:
      return new OutcomeUnknownError(`ZooKeeper failed with code ${code}`)
    default:
      return new UnavailableError(message)
  }
}

/** For a request whose connection ended before its response. */
export function noResponseError(isRead: boolean, sizeBytes: number): HoldfastError {
  const hint = `; a server closes the connection if a request exceeds its jute.maxbuffer, and this one had ${sizeBytes} bytes`
  const message = `ZooKeeper did not answer${sizeBytes > 10_000 ? hint : ''}`
  return isRead ? new UnavailableError(message) : new OutcomeUnknownError(message)
}
