/**
 * Last attempts in a consumer that prefetches. A crash counts as an attempt of every message in flight, so a last attempt
 * that waited for a handler could become a dead letter without having run. It starts at once, or goes back to the queue.
 */
import type { Delivery, Inflow, Settlement } from '../../../core/ports/queue-store.ts'
import { withJitterMs } from '../../../core/runtime/backoff.ts'
import type { Runtime } from '../../../core/runtime/runtime.ts'
import type { DeliveryBuffer } from './delivery-buffer.ts'

export interface LastAttemptOptions {
  readonly runtime: Runtime
  attemptsMaxOf(delivery: Delivery): number
  readonly callsMax: number
  readonly inFlightMax: number
  readonly delayMaxMs: number
  readonly buffer: DeliveryBuffer
  messageSource(): Inflow | undefined
  /** Resolves when the store has answered. Never rejects. */
  settle(delivery: Delivery, settlement: Settlement): Promise<void> | undefined
}

/** The redelivery delay of a last attempt if the consumer cannot stop prefetching. */
const releaseDelayMs = 1_000

/** @returns a function that buffers or releases each delivery. */
export function guardLastAttempts(options: LastAttemptOptions): (delivery: Delivery) => void {
  const { runtime, attemptsMaxOf, callsMax, inFlightMax, delayMaxMs, buffer } = options
  let isLimited = false
  let releasing = 0

  /** No handler starts before the store has the message again, because that handler could kill the process. */
  function release(delivery: Delivery, delayMs: number): void {
    releasing += 1
    const settled = options.settle(delivery, { outcome: 'retry', delayMs, counts: false })
    buffer.pauseUntil(
      Promise.resolve(settled).then(() => {
        releasing -= 1
      }),
    )
  }

  function onLastAttempt(delivery: Delivery): void {
    const messageSource = options.messageSource()
    if (messageSource?.limit === undefined) {
      // A broker keeps this consumer full, so no handler is ever free during a backlog: one waits for each handler.
      if (buffer.pushFront(delivery, callsMax)) return
      const delayMs = Math.round(
        withJitterMs(releaseDelayMs, 0.5, runtime.random, 'queue-prefetch'),
      )
      release(delivery, Math.min(delayMaxMs, delayMs))
    } else if (!buffer.pushFront(delivery, buffer.freeCalls())) {
      // It keeps its place at the front of the queue, and is delivered again when a handler is free.
      isLimited = true
      messageSource.limit(callsMax)
      release(delivery, 0)
    }
  }

  return (delivery) => {
    if (delivery.attempt === attemptsMaxOf(delivery)) return onLastAttempt(delivery)
    if (isLimited && releasing === 0) {
      // The last attempts that were ahead of this message have left the queue.
      isLimited = false
      options.messageSource()?.limit?.(inFlightMax)
    }
    buffer.push(delivery)
  }
}
