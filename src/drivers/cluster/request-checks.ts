/**
 * Checks of what clients send to a member. A request of the wrong form is the client's fault, and must not look like a bug
 * of the member.
 */
import { InvalidArgumentError, isHoldfastError } from '../../core/errors/errors.ts'

/**
 * Validates a write, a read or a watch.
 * @throws {InvalidArgumentError}
 */
export function requireRequest(request: unknown): void {
  const { call, with: values } = Object(request)
  if (typeof call === 'string' && Array.isArray(values)) return
  throw new InvalidArgumentError('the request is malformed; expected a method and its arguments')
}

const isText = (value: unknown): boolean => typeof value === 'string'
const isTexts = (value: unknown): boolean => Array.isArray(value) && value.every(isText)

/**
 * Validates the shape of a membership change. Raft validates its meaning.
 * @throws {InvalidArgumentError}
 */
export function requireChange(change: unknown): void {
  const { kind, member, address, voters, learners } = Object(change)
  if (kind === 'add-learner' && isText(member) && isText(address)) return
  if ((kind === 'promote' || kind === 'remove') && isText(member)) return
  if (kind === 'replace' && isTexts(voters) && isTexts(learners)) return
  throw new InvalidArgumentError('the change of members is malformed')
}

/**
 * Runs a read-only function on unvalidated arguments. Like the state machine, it reports an unexpected exception as a
 * malformed request.
 */
export function runUnchecked<Result>(call: string, run: () => Result): Result {
  try {
    return run()
  } catch (cause) {
    if (isHoldfastError(cause)) throw cause
    throw new InvalidArgumentError(`${call}: malformed`, { cause })
  }
}
