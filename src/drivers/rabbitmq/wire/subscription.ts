/**
 * A subscription to a queue, for the lifetime of one channel. AMQP does not confirm acknowledgements, so each tick's
 * acknowledgements are followed by a request whose response proves that they arrived.
 *
 * A prefetch count applies only to the AMQP consumers that are created after it is set. The total prefetch is therefore
 * the sum over several consumers on the one channel: each increase adds a consumer, and the extra prefetch is taken
 * back by cancelling its consumers. Any failure closes the channel, and the owner then opens a new subscription.
 */

import { createBatcher } from '../../../core/primitives/calls/batcher.ts'
import type { Runtime } from '../../../core/runtime/runtime.ts'
import { settledWithin, sleep } from '../../../core/runtime/sleep.ts'
import { type AmqpChannel, type AmqpMessage, closeChannel, withTimeout } from '../client.ts'

/** `reject` leaves the message to the dead-letter exchange of its queue. */
export type AckKind = 'ack' | 'requeue' | 'reject'

/**
 * A channel defers acknowledgements to a quorum queue while 32 are not yet in the queue's log, and drops them when it closes.
 * AMQP has no way to wait for them.
 */
const burst = { count: 30, drainMs: 500 } as const

/** How long a cancellation waits for deliveries that are under way. */
const idle = { quietMs: 250, waitMsMax: 750, pollMs: 5 } as const

export class Subscription {
  /** Resolves when the channel has closed, which requeues its unacknowledged messages. */
  readonly ended: Promise<void>
  readonly #channel: AmqpChannel
  readonly #queue: string
  readonly #runtime: Runtime
  readonly #onMessage: (from: Subscription, message: AmqpMessage) => void
  readonly #onStarted: () => void
  /** The tags of the AMQP consumers that make up the prefetch count, and of those for the extra prefetch. */
  readonly #consumers: Promise<string | undefined>[] = []
  readonly #extras: Promise<string | undefined>[] = []
  readonly #confirmAcks: (ack: undefined) => Promise<boolean>
  #extraPrefetch = 0
  /** The settlements since `cancel` was called. After a burst of them, `close` gives the server time to store them. */
  #ackCount = 0
  /** Messages that were delivered and are not yet settled. */
  #unacked = 0
  /** The time of the last delivery or acknowledgement. */
  #activeMs = Number.NEGATIVE_INFINITY
  /** Acknowledgements wait until a cancellation has finished. */
  #cancelling: Promise<void> | undefined
  #isClosed = false
  #hasBegun = false
  #prefetch = 0
  #failure: unknown
  #resolveEnded: (() => void) | undefined

  constructor(
    channel: AmqpChannel,
    queue: string,
    runtime: Runtime,
    onMessage: (from: Subscription, message: AmqpMessage) => void,
    onStarted: () => void,
  ) {
    this.#channel = channel
    this.#queue = queue
    this.#runtime = runtime
    this.#onMessage = onMessage
    this.#onStarted = onStarted
    const { timers } = runtime
    channel.on('error', (error) => {
      this.#failure ??= error
    })
    this.ended = new Promise<void>((resolve) => {
      this.#resolveEnded = resolve
    })
    channel.on('close', () => this.#onClosed())
    this.#confirmAcks = createBatcher<undefined, boolean>({
      defer: timers.defer,
      sizeMax: 1_000,
      inFlightMax: 4,
      send: async (acks) => {
        // Any request with a response will do, and this one does not affect the existing consumers.
        const isConfirmed = await withTimeout(timers, channel.prefetch(1)).then(
          () => true,
          (error) => this.#fail(error),
        )
        return acks.map(() => isConfirmed === true)
      },
    })
  }

  isClosed(): boolean {
    return this.#isClosed
  }

  /** Whether the server has accepted the consumer. */
  hasBegun(): boolean {
    return this.#hasBegun
  }

  /** Why it has ended. */
  failure(): unknown {
    return this.#failure ?? new Error('the channel was closed')
  }

  /** Raises the prefetch count to this total. It never lowers it. */
  raisePrefetch(wanted: number): void {
    const more = wanted - this.#prefetch
    if (more <= 0 || this.#isClosed) return
    this.#prefetch = wanted
    this.#consumers.push(this.#consume(more))
  }

  /** Allows this many additional messages. The value can only grow, or be reset to 0. */
  setExtraPrefetch(extra: number): void {
    if (extra === 0 && this.#extraPrefetch > 0) {
      void this.#cancelWhenIdle(this.#extras.splice(0), this.#prefetch + this.#extraPrefetch)
      this.#extraPrefetch = 0
    } else if (extra > this.#extraPrefetch && !this.#isClosed) {
      this.#extras.push(this.#consume(extra - this.#extraPrefetch))
      this.#extraPrefetch = extra
    }
  }

  /** @returns `false` if the channel closed before the server confirmed receipt. */
  async settle(message: AmqpMessage, kind: AckKind): Promise<boolean> {
    if (this.#cancelling !== undefined) await this.#cancelling
    if (this.#isClosed) return false
    this.#ackCount += 1
    this.#unacked -= 1
    this.#activeMs = this.#runtime.clock.monotonicMs()
    try {
      if (kind === 'ack') this.#channel.ack(message)
      else this.#channel.nack(message, false, kind === 'requeue')
      return await this.#confirmAcks(undefined)
    } catch {
      return false // it is closing
    }
  }

  /** Stops new deliveries. */
  async cancel(): Promise<void> {
    this.#ackCount = 0
    await this.#cancelWhenIdle(
      [...this.#consumers, ...this.#extras.splice(0)],
      this.#prefetch + this.#extraPrefetch,
    )
  }

  async close(): Promise<void> {
    if (this.#ackCount >= burst.count)
      await settledWithin(this.#runtime.timers, burst.drainMs, this.ended)
    await this.#closeNow()
  }

  #onClosed(): void {
    this.#isClosed = true
    this.#resolveEnded?.()
  }

  async #closeNow(): Promise<void> {
    await closeChannel(this.#channel, this.#runtime.timers)
    this.#onClosed()
  }

  async #fail(error: unknown): Promise<undefined> {
    this.#failure ??= error
    if (!this.#isClosed) await this.#closeNow()
  }

  /**
   * Adds a consumer with this prefetch count.
   * @returns Its tag, or `undefined` if the subscription has failed.
   */
  async #consume(count: number): Promise<string | undefined> {
    const { timers, clock } = this.#runtime
    try {
      const prefetched = this.#channel.prefetch(count)
      const consumed = this.#channel.consume(this.#queue, (message) => this.#deliver(message))
      const [, { consumerTag }] = await withTimeout(timers, Promise.all([prefetched, consumed]))
      this.#hasBegun = true
      this.#activeMs = clock.monotonicMs()
      this.#onStarted()
      return consumerTag
    } catch (error) {
      return this.#fail(error)
    }
  }

  #deliver(message: AmqpMessage | null): void {
    if (message === null) {
      const why = 'the queue was deleted or has moved, or its consumer timeout passed'
      void this.#fail(new Error(`the server cancelled the consumer: ${why}`))
      return
    }
    this.#unacked += 1
    this.#activeMs = this.#runtime.clock.monotonicMs()
    this.#onMessage(this, message)
  }

  /**
   * Messages in transit from a quorum queue to a cancelled consumer never arrive, but count against the delivery limit. This
   * therefore withholds acknowledgements until the prefetch is used up or deliveries stop.
   */
  #cancelWhenIdle(
    all: readonly Promise<string | undefined>[],
    totalPrefetch: number,
  ): Promise<void> {
    const { clock, timers } = this.#runtime
    const pending: Promise<void> = Promise.resolve(this.#cancelling).then(async () => {
      await Promise.all(all)
      const endMs = clock.monotonicMs() + idle.waitMsMax
      const isBusy = (): boolean =>
        clock.monotonicMs() < Math.min(endMs, this.#activeMs + idle.quietMs)
      while (!this.#isClosed && this.#unacked < totalPrefetch && isBusy())
        await sleep(timers, idle.pollMs)
      await Promise.all(all.map((consumer) => this.#cancelConsumer(consumer)))
      if (this.#cancelling === pending) this.#cancelling = undefined
    })
    this.#cancelling = pending
    return pending
  }

  async #cancelConsumer(consumer: Promise<string | undefined>): Promise<void> {
    const tag = await consumer
    if (tag !== undefined && !this.#isClosed)
      await withTimeout(this.#runtime.timers, this.#channel.cancel(tag)).catch((error) =>
        this.#fail(error),
      )
  }
}
