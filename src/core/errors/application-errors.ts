/**
 * The error classes that applications import. They wrap those of `errors.ts`, and mark each error that the application
 * constructs.
 *
 * Policies and interceptors need the distinction. The outcome of an error that the user's function constructs covers the whole
 * function. The same error thrown by a Holdfast call covers only that call.
 */
import * as errors from './errors.ts'

const mark: unique symbol = Symbol.for('holdfast.applicationError')

/** Whether the application constructed this error. */
export function isApplicationError(error: unknown): boolean {
  return errors.isHoldfastError(error) && mark in error
}

/** A proxy and not a subclass, so that `instanceof` and `constructor` also match the errors that Holdfast throws. */
function markInstances<Class extends new (...args: never[]) => Error>(base: Class): Class {
  const exported = new Proxy(base, {
    construct(target, args, subclass) {
      const error: Error = Reflect.construct(target, args, subclass)
      return Object.defineProperty(error, mark, { value: true })
    },
  })
  base.prototype.constructor = exported
  return exported
}

/** The base of every error thrown on purpose. `code` is stable; `message` may change. */
export const HoldfastError: typeof errors.HoldfastError = markInstances(errors.HoldfastError)
export type HoldfastError = errors.HoldfastError

/** An argument is outside its range. The message names the argument, the value and the expectation. */
export const InvalidArgumentError: typeof errors.InvalidArgumentError = markInstances(
  errors.InvalidArgumentError,
)
export type InvalidArgumentError = errors.InvalidArgumentError

/** A stated limit was reached: queue full, too many waiters, payload too large. */
export const LimitExceededError: typeof errors.LimitExceededError = markInstances(
  errors.LimitExceededError,
)
export type LimitExceededError = errors.LimitExceededError

/** The store stayed busy for the whole time allowed: another process holds its write lock. */
export const StoreBusyError: typeof errors.StoreBusyError = markInstances(errors.StoreBusyError)
export type StoreBusyError = errors.StoreBusyError

/** The other side could not be reached, or refused before doing anything. */
export const UnavailableError: typeof errors.UnavailableError = markInstances(
  errors.UnavailableError,
)
export type UnavailableError = errors.UnavailableError
