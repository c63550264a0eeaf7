/**
 * What the error of a request says about the callee, beyond its outcome.
 */

import { isHoldfastError } from '../../errors/errors.ts'
import { retryAfterMsOf } from '../../errors/retry-after.ts'

/** The status with which the callee, or a server in front of it, has rejected the request itself. A rollback has the same body. */
export function rejectionOf(error: unknown): number | undefined {
  const status = isHoldfastError(error) ? error.details.rejectedWith : undefined
  return typeof status === 'number' ? status : undefined
}

/** A 429 turns a request away before it is handled. A 503 may come from a proxy that has passed it on. */
export const isThrottled = (error: unknown): boolean =>
  isHoldfastError(error) && error.details.status === 429

/** How long the callee has asked its caller to wait, with 429 or 503 and `Retry-After`. Otherwise 0. */
export function busyMsOf(error: unknown): number {
  const status = isHoldfastError(error) ? error.details.status : undefined
  return status === 429 || status === 503 ? retryAfterMsOf(error) : 0
}
