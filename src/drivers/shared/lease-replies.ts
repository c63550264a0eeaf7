/** Converts an engine's replies about leases to local deadlines and Holdfast errors. */
import { LeaseLostError, LimitExceededError } from '../../core/errors/errors.ts'
import {
  type Lease,
  type LeaseAnswer,
  type LeaseRequest,
  leaseDriftMargin,
} from '../../core/ports/lease-store.ts'

export interface LeaseReply {
  /** The fencing token. 0 means refused, and a negative value means that the wait queue is full. */
  readonly token: bigint
  /** The lease's time to live or, if it was refused, the delay before the next request. */
  readonly ms: number
}

/**
 * @param sentMs the monotonic time before the request was sent, so that the holder's deadline is never later than the
 * engine's.
 * @throws {LimitExceededError}
 */
export function toLeaseResult(
  { name, attemptId }: LeaseRequest,
  sentMs: number,
  { token, ms }: LeaseReply,
): LeaseAnswer {
  if (token < 0n) {
    throw new LimitExceededError(`the wait queue of "${name}" is full`, { details: { name } })
  }
  if (token === 0n) return { askAgainInMs: Math.max(1, Math.ceil(ms)) }
  return { lease: { name, token, attemptId, validUntilMs: deadline(sentMs, ms) } }
}

/**
 * @param ms the new time to live, or 0 if the lease is lost.
 * @throws {LeaseLostError}
 */
export function toRenewedLease(lease: Lease, sentMs: number, ms: number): Lease {
  const { name, token, validUntilMs } = lease
  if (ms <= 0) {
    throw new LeaseLostError(`"${name}" is no longer held under token ${token}`, {
      details: { name, token },
    })
  }
  return { ...lease, validUntilMs: Math.max(validUntilMs, deadline(sentMs, ms)) }
}

/** The age of a lease whose token is the store's wall time at the grant, in milliseconds × 1,024. */
export function heldMsOf(token: bigint, storeWallMs: number): number {
  return Math.max(0, Math.floor(storeWallMs) - Number(token / 1_024n))
}

const deadline = (sentMs: number, ms: number): number => sentMs + ms * (1 - leaseDriftMargin)
