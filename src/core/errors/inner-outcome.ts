/**
 * The outcome of a user's function. An error that escapes from one describes the inner call that failed, and says nothing
 * about what the function did before that call.
 */
import {
  type HoldfastError,
  isHoldfastError,
  isRefusal,
  type Outcome,
  OutcomeUnknownError,
  outcomeOf,
} from './errors.ts'

const inner: unique symbol = Symbol.for('holdfast.innerOutcome')

/** Returns the error to rethrow when a user's function threw `error`. Its outcome becomes `unknown`, unless it is a refusal. */
export function escapedError(error: unknown): unknown {
  return isRefusal(error) ? error : withUnknownOutcome(error)
}

/** The result of a user's function. A refusal that it returns is thrown, so that both forms mean the same. */
export function throwIfRefusal<Result>(result: Result): Result {
  if (isRefusal(result)) throw result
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
  const copy: HoldfastError = Object.setPrototypeOf(new Error(), Object.getPrototypeOf(error))
  return Object.defineProperties(copy, {
    ...Object.getOwnPropertyDescriptors(error),
    stack: { value: error.stack, writable: true, configurable: true },
    outcome: { value: 'unknown', enumerable: true, writable: true, configurable: true },
    details: {
      value: details ? { ...error.details, ...details } : error.details,
      enumerable: true,
      writable: true,
      configurable: true,
    },
    [inner]: { value: innerOutcomeOf(error) },
  }) as Thrown
}

/**
 * Returns the original outcome of the inner call that failed. It does not say whether the whole operation happened, but
 * `invalid` still means that a retry would fail again and that the other side is healthy.
 */
export function innerOutcomeOf(error: unknown): Outcome {
  const recorded = isHoldfastError(error) ? (error as { [inner]?: Outcome })[inner] : undefined
  return recorded ?? outcomeOf(error)
}
