/** What an engine says about a lease, as the contract wants it: local deadlines, and errors of ours. */
import { LeaseLostError, LimitExceededError } from '../../errors.ts'
import {
  type Lease,
  type LeaseAnswer,
  type LeaseRequest,
  leaseDriftMargin,
} from '../../ports/lease-store.ts'

export interface EngineAnswer {
  /** 0: refused. Below 0: refused, and the line is full. */
  readonly token: bigint
  /** How long the lease lives, or when to ask again. */
  readonly ms: number
}

/**
 * @param sentMs local monotonic time before the question left, so that the holder's deadline is never later than the
 * engine's.
 * @throws {LimitExceededError}
 */
export function answerOf(
  { name, attemptId }: LeaseRequest,
  sentMs: number,
  { token, ms }: EngineAnswer,
): LeaseAnswer {
  if (token < 0n) {
    throw new LimitExceededError(`the wait queue of "${name}" is full`, { details: { name } })
  }
  if (token === 0n) return { askAgainInMs: Math.max(1, Math.ceil(ms)) }
  return { lease: { name, token, attemptId, validUntilMs: deadline(sentMs, ms) } }
}

/** @param ms how long it lives now; 0: it is gone. @throws {LeaseLostError} */
export function renewedLease(lease: Lease, sentMs: number, ms: number): Lease {
  const { name, token, validUntilMs } = lease
  if (ms <= 0) {
    throw new LeaseLostError(`"${name}" is no longer held under token ${token}`, {
      details: { name, token },
    })
  }
  return { ...lease, validUntilMs: Math.max(validUntilMs, deadline(sentMs, ms)) }
}

const deadline = (sentMs: number, ms: number): number => sentMs + ms * (1 - leaseDriftMargin)
