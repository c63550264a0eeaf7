/**
 * The outcome of a user's function. An error that escapes from one describes the inner call that failed, and says nothing
 * about what the function did before that call.
 */
import {
  type HoldfastError,
  isHoldfastError,
  isOwnRefusal,
  isRefusal,
  type Outcome,
  OutcomeUnknownError,
  originOf,
  outcomeOf,
  type Refusal,
  refusalOrigin,
} from './errors.ts'

const inner: unique symbol = Symbol.for('holdfast.innerOutcome')

/** Returns the error to rethrow when a user's function threw `error`. Its outcome becomes `unknown`, unless it is the function's own refusal. */
export function escapedError(error: unknown): unknown {
  return isOwnRefusal(error) ? markCrossed(error) : withUnknownOutcome(error)
}

/**
 * Returns the error that a call throws to its caller, so that a refusal does not count as the caller's own. It is a copy,
 * because a program may throw one refusal many times.
 */
export function markCrossed<Thrown>(error: Thrown): Thrown {
  if (!isRefusal(error) || originOf(error) !== undefined) return error
  return copyError(error, { [refusalOrigin]: { value: 'call' } })
}

/** A participant's refusal stays that of its step, although it leaves through the call that runs the transaction. */
export function markAsParticipants(refusal: Refusal): Refusal {
  return copyError(refusal, { [refusalOrigin]: { value: 'participant' } })
}

/** A function that returns the refusal of another call makes it its own. */
export function adoptRefusal(refusal: Refusal): Refusal {
  if (originOf(refusal) !== 'call') return refusal
  return copyError(refusal, { [refusalOrigin]: { value: undefined } })
}

/** The result of a user's function. A refusal that it returns is thrown, as the function's own. */
export function throwIfRefusal<Result>(result: Result): Result {
  if (isRefusal(result)) throw adoptRefusal(result)
  return result
}

/** Returns the error to throw when another attempt may have taken effect. Its outcome is `unknown`, even after a refusal. */
export function afterPossibleEffect(error: unknown): unknown {
  if (!isRefusal(error)) return withUnknownOutcome(error)
  const message = `an earlier attempt may have taken effect, and a later one was refused: ${error.message}`
  return new OutcomeUnknownError(message, { cause: error })
}

/**
 * A copy with the same class, code, message, details, stack and cause, whose outcome is `unknown`.
 * @param details added to those of the copy.
 */
export function withUnknownOutcome<Thrown>(
  error: Thrown,
  details?: HoldfastError['details'],
): Thrown {
  if (!isHoldfastError(error) || (error.outcome === 'unknown' && !details)) return error
  return copyError(error, {
    outcome: { value: 'unknown', enumerable: true, writable: true, configurable: true },
    details: {
      value: details ? { ...error.details, ...details } : error.details,
      enumerable: true,
      writable: true,
      configurable: true,
    },
    [inner]: { value: innerOutcomeOf(error) },
  })
}

function copyError<Thrown extends Error>(error: Thrown, changes: PropertyDescriptorMap): Thrown {
  const copy: Thrown = Object.setPrototypeOf(new Error(), Object.getPrototypeOf(error))
  return Object.defineProperties(copy, {
    ...Object.getOwnPropertyDescriptors(error),
    stack: { value: error.stack, writable: true, configurable: true },
    ...changes,
  })
}

/**
 * Returns the original outcome of the inner call that failed. It does not say whether the whole operation happened, but
 * `invalid` still means that a retry would fail again and that the other side is healthy.
 */
export function innerOutcomeOf(error: unknown): Outcome {
  const recorded = isHoldfastError(error) ? (error as { [inner]?: Outcome })[inner] : undefined
  return recorded ?? outcomeOf(error)
}
