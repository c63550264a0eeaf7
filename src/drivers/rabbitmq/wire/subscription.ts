/**
 * A subscription to a queue, for the lifetime of one channel. AMQP does not confirm acknowledgements, so each tick's
 * acknowledgements are followed by a request whose response proves that they arrived.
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

export interface Subscription {
  /** Resolves when the channel has closed, which requeues its unacknowledged messages. */
  readonly ended: Promise<void>
  isClosed(): boolean
  /** Whether the server has accepted the consumer. */
  hasBegun(): boolean
  /** Why it has ended. */
  failure(): unknown
  /** Raises the prefetch count to this total. It never lowers it. */
  raisePrefetch(prefetch: number): void
  /** Allows this many additional messages. The value can only grow, or be reset to 0. */
  setExtraPrefetch(extra: number): void
  /** @returns `false` if the channel closed before the server confirmed receipt. */
  settle(message: AmqpMessage, kind: AckKind): Promise<boolean>
  /** Stops new deliveries. */
  cancel(): Promise<void>
  close(): Promise<void>
}

export function subscription(
  channel: AmqpChannel,
  queue: string,
  { clock, timers }: Runtime,
  onMessage: (from: Subscription, message: AmqpMessage) => void,
  onStarted: () => void,
): Subscription {
  const consumers: Promise<string | undefined>[] = []
  const extras: Promise<string | undefined>[] = []
  let extraPrefetch = 0
  let ackCount = 0
  let unacked = 0
  let activeMs = Number.NEGATIVE_INFINITY
  /** Acknowledgements wait until a cancellation has finished. */
  let cancelling: Promise<void> | undefined
  let isClosed = false
  let hasBegun = false
  let prefetch = 0
  let failure: unknown
  channel.on('error', (error) => {
    failure ??= error
  })
  let end = (): void => {}
  const ended = new Promise<void>((resolve) => {
    end = () => {
      isClosed = true
      resolve()
    }
  })
  channel.on('close', end)
  const close = async (): Promise<void> => {
    await closeChannel(channel, timers)
    end()
  }
  async function fail(error: unknown): Promise<undefined> {
    failure ??= error
    if (!isClosed) await close()
  }

  /** A prefetch count applies only to consumers created after it, so each increase needs a new consumer. */
  async function consume(count: number): Promise<string | undefined> {
    try {
      const prefetched = channel.prefetch(count)
      const consumed = channel.consume(queue, deliver)
      const [, { consumerTag }] = await withTimeout(timers, Promise.all([prefetched, consumed]))
      hasBegun = true
      activeMs = clock.monotonicMs()
      onStarted()
      return consumerTag
    } catch (error) {
      return fail(error)
    }
  }

  function deliver(message: AmqpMessage | null): void {
    if (message === null) {
      const why = 'the queue was deleted or has moved, or its consumer timeout passed'
      void fail(new Error(`the server cancelled the consumer: ${why}`))
      return
    }
    unacked += 1
    activeMs = clock.monotonicMs()
    onMessage(self, message)
  }

  /**
   * Messages in transit from a quorum queue to a cancelled consumer never arrive, but count against the delivery limit. This
   * therefore withholds acknowledgements until the prefetch is used up or deliveries stop.
   */
  function cancelWhenIdle(
    all: readonly Promise<string | undefined>[],
    totalPrefetch: number,
  ): Promise<void> {
    const pending: Promise<void> = Promise.resolve(cancelling).then(async () => {
      await Promise.all(all)
      const endMs = clock.monotonicMs() + idle.waitMsMax
      const isBusy = (): boolean => clock.monotonicMs() < Math.min(endMs, activeMs + idle.quietMs)
      while (!isClosed && unacked < totalPrefetch && isBusy()) await sleep(timers, idle.pollMs)
      await Promise.all(all.map(cancel))
      if (cancelling === pending) cancelling = undefined
    })
    cancelling = pending
    return pending
  }

  async function cancel(consumer: Promise<string | undefined>): Promise<void> {
    const tag = await consumer
    if (tag !== undefined && !isClosed) await withTimeout(timers, channel.cancel(tag)).catch(fail)
  }

  const confirmAcks = createBatcher<undefined, boolean>({
    defer: timers.defer,
    sizeMax: 1_000,
    inFlightMax: 4,
    async send(acks) {
      const isConfirmed = await withTimeout(timers, channel.prefetch(1)).then(() => true, fail)
      return acks.map(() => isConfirmed === true)
    },
  })

  const self: Subscription = {
    ended,
    isClosed: () => isClosed,
    hasBegun: () => hasBegun,
    failure: () => failure ?? new Error('the channel was closed'),
    raisePrefetch(wanted) {
      const more = wanted - prefetch
      if (more <= 0 || isClosed) return
      prefetch = wanted
      consumers.push(consume(more))
    },
    setExtraPrefetch(extra) {
      if (extra === 0 && extraPrefetch > 0) {
        void cancelWhenIdle(extras.splice(0), prefetch + extraPrefetch)
        extraPrefetch = 0
      } else if (extra > extraPrefetch && !isClosed) {
        extras.push(consume(extra - extraPrefetch))
        extraPrefetch = extra
      }
    },
    async settle(message, kind) {
      if (cancelling !== undefined) await cancelling
      if (isClosed) return false
      ackCount += 1
      unacked -= 1
      activeMs = clock.monotonicMs()
      try {
        if (kind === 'ack') channel.ack(message)
        else channel.nack(message, false, kind === 'requeue')
        return await confirmAcks(undefined)
      } catch {
        return false // it is closing
      }
    },
    async cancel() {
      ackCount = 0
      await cancelWhenIdle([...consumers, ...extras.splice(0)], prefetch + extraPrefetch)
    },
    async close() {
      if (ackCount >= burst.count) await settledWithin(timers, burst.drainMs, ended)
      await close()
    },
  }
  return self
}
