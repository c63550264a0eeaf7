/**
 * Heartbeats in the wait queue of a lease. Each request tells the engine when the waiter's next request is due. Overdue
 * waiters are removed together, so the queue does not wait for each in turn.
 *
 * Fair waiters are removed only while the name is free or about to be, and not by a waiter that is itself overdue, because
 * then the engine may have stalled.
 */
export const waiterHeartbeats = {
  /** The longest pause of a fair waiter in a short queue. */
  fairMs: 1_000,
  /** In a long queue the pause is this much for each waiter, which bounds the requests for one name. */
  perWaiterMs: 20,
  unfairMs: 10_000,
  /** How late a request may be. */
  graceMs: 1_000,
  /** Added when the caller has no heartbeat of its own that could reveal a stall. */
  newcomerGraceMs: 3_000,
} as const
