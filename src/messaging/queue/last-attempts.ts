/**
 * Last attempts in a consumer that prefetches. A crash counts as an attempt of every message in flight, so a last attempt
 * that waited for a handler could become a dead letter without having run. It starts at once, or goes back to the queue.
 */
import type { Delivery, Inflow, Settlement } from '../../ports/queue-store.ts'
import { withJitterMs } from '../../runtime/backoff.ts'
import type { Runtime } from '../../runtime/index.ts'
import type { Intake } from './intake.ts'

export interface LastAttemptsPlan {
  readonly runtime: Runtime
  readonly attemptsMax: number
  readonly callsMax: number
  readonly inFlightMax: number
  readonly delayMaxMs: number
  readonly waiting: Intake
  inflow(): Inflow | undefined
  /** Resolves when the store has answered. Never rejects. */
  settle(delivery: Delivery, how: Settlement): Promise<void> | undefined
}

/** The redelivery delay of a last attempt if the consumer cannot stop prefetching. */
const awayMs = 1_000

/** @returns a function that buffers or releases each delivery. */
export function guardLastAttempts(plan: LastAttemptsPlan): (delivery: Delivery) => void {
  const { runtime, attemptsMax, callsMax, inFlightMax, delayMaxMs, waiting } = plan
  let isLimited = false
  let returning = 0

  /** No handler starts before the store has the message again, because that handler could kill the process. */
  function giveBack(delivery: Delivery, delayMs: number): void {
    returning += 1
    const settled = plan.settle(delivery, { outcome: 'retry', delayMs, counts: false })
    waiting.pauseUntil(
      Promise.resolve(settled).then(() => {
        returning -= 1
      }),
    )
  }

  function takeLast(delivery: Delivery): void {
    const inflow = plan.inflow()
    if (inflow?.limit === undefined) {
      // A broker keeps this consumer full, so no handler is ever free during a backlog: one waits for each handler.
      if (waiting.takeFirst(delivery, callsMax)) return
      const delayMs = Math.round(withJitterMs(awayMs, 0.5, runtime.random, 'queue-prefetch'))
      giveBack(delivery, Math.min(delayMaxMs, delayMs))
    } else if (!waiting.takeFirst(delivery, waiting.freeCalls())) {
      // It keeps its place at the front of the queue, and is delivered again when a handler is free.
      isLimited = true
      inflow.limit(callsMax)
      giveBack(delivery, 0)
    }
  }

  return (delivery) => {
    if (delivery.attempt === attemptsMax) return takeLast(delivery)
    if (isLimited && returning === 0) {
      // The last attempts that were ahead of this message have left the queue.
      isLimited = false
      plan.inflow()?.limit?.(inFlightMax)
    }
    waiting.take(delivery)
  }
}
