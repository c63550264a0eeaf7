/**
 * Errors of ZooKeeper, sorted by "did it happen?". What its answer names did not happen.
 */
import {
  ConfigurationError,
  type HoldfastError,
  InvalidArgumentError,
  StoreBusyError,
  UnavailableError,
} from '../../../errors.ts'

const reasons = {
  [-101]: 'no-node',
  [-103]: 'other-version',
  [-108]: 'ephemeral-parent',
  [-110]: 'node-exists',
  [-111]: 'not-empty',
} as const

export type Reason = (typeof reasons)[keyof typeof reasons]

/** The state of a node does not allow it: what a caller may expect. */
export class NodeRefusedError extends UnavailableError {
  readonly reason: Reason

  constructor(reason: Reason) {
    super(`ZooKeeper refused: ${reason}`, { details: { reason } })
    this.reason = reason
  }
}

/** No server was heard in time, or one has said so. The ephemeral nodes of the session are gone, or will be. */
export class SessionOverError extends UnavailableError {}

/** For `catch`: makes an expected refusal an answer, and throws everything else. */
export function unless<Answer>(
  expected: Reason | readonly Reason[],
  answer: Answer,
): (error: unknown) => Answer {
  const reasonsExpected = [expected].flat()
  return (error) => {
    if (error instanceof NodeRefusedError && reasonsExpected.includes(error.reason)) return answer
    throw error
  }
}

/** The same for a session that is over. */
export function unlessOver<Answer>(answer: Answer): (error: unknown) => Answer {
  return (error) => {
    if (error instanceof SessionOverError) return answer
    throw error
  }
}

export const sessionExpired = -112
export const loginFailed = -115
/** The session lives on another connection: this one is of no use. */
export const sessionMoved = -118

export function refusalOf(code: number): HoldfastError {
  const reason = (reasons as Readonly<Record<number, Reason | undefined>>)[code]
  if (reason !== undefined) return new NodeRefusedError(reason)
  const words = `ZooKeeper refused with code ${code}`
  switch (code) {
    case -8:
    case -114:
      return new InvalidArgumentError(`${words}: the arguments or the access list are wrong`)
    case -102:
    case loginFailed:
      return new ConfigurationError(`${words}: this user lacks the permission`)
    case sessionExpired:
      return new SessionOverError('the session of ZooKeeper has expired')
    case -125:
    case -127:
      return new StoreBusyError(`${words}: a quota is used up, or it is overloaded`)
    default:
      return new UnavailableError(words)
  }
}
