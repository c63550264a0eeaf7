/**
 * Errors of the functions that check an HTTP request itself. Unlike the error of any other call in a handler, they are the
 * client's fault.
 */
import { type HoldfastError, isHoldfastError } from './errors.ts'

/** Not `status`: frameworks would take the error for one of their own. */
const mark: unique symbol = Symbol.for('holdfast.rejectionStatus')

export function rejectRequest(status: 400 | 401 | 413, error: HoldfastError): HoldfastError {
  return Object.defineProperty(error, mark, { value: status })
}

export function rejectionStatusOf(error: unknown): number | undefined {
  return isHoldfastError(error) ? Reflect.get(error, mark) : undefined
}
