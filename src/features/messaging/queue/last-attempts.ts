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

export class LastAttemptGuard {
  readonly #options: LastAttemptOptions
  /** The consumer has stopped prefetching. */
  #isLimited = false
  /** Releases that the store has yet to confirm. */
  #releasing = 0

  constructor(options: LastAttemptOptions) {
    this.#options = options
  }

  /** Buffers or releases a delivery. */
  push(delivery: Delivery, isLastAttempt: boolean): void {
    const { inFlightMax, buffer } = this.#options
    if (isLastAttempt) {
      this.#onLastAttempt(delivery)
      return
    }
    if (this.#isLimited && this.#releasing === 0) {
      // The last attempts that were ahead of this message have left the queue.
      this.#isLimited = false
      this.#options.messageSource()?.limit?.(inFlightMax)
    }
    buffer.push(delivery)
  }

  /** No handler starts before the store has the message again, because that handler could kill the process. */
  #release(delivery: Delivery, delayMs: number): void {
    this.#releasing += 1
    const settled = this.#options.settle(delivery, { outcome: 'retry', delayMs, counts: false })
    this.#options.buffer.pauseUntil(
      Promise.resolve(settled).then(() => {
        this.#releasing -= 1
      }),
    )
  }

  #onLastAttempt(delivery: Delivery): void {
    const { callsMax, buffer, runtime, delayMaxMs } = this.#options
    const messageSource = this.#options.messageSource()
    // A broker keeps this consumer full, so no handler is ever free during a backlog: one waits for each handler.
    const waitingMax = messageSource?.limit === undefined ? callsMax : buffer.freeCalls()
    const isBuffered = buffer.pushFront(delivery, waitingMax)
    if (isBuffered) return
    if (messageSource?.limit === undefined) {
      const delayMs = Math.round(
        withJitterMs(releaseDelayMs, 0.5, runtime.random, 'queue-prefetch'),
      )
      this.#release(delivery, Math.min(delayMaxMs, delayMs))
      return
    }
    // It keeps its place at the front of the queue, and is delivered again when a handler is free.
    this.#isLimited = true
    messageSource.limit(callsMax)
    this.#release(delivery, 0)
  }
}
