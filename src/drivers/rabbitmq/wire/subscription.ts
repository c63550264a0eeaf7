/**
 * A subscription to a queue, for the lifetime of one channel. AMQP does not confirm acknowledgements, so each tick's
 * acknowledgements are followed by a request whose response proves that they arrived.
 */
import type { Runtime } from '../../../runtime/runtime.ts'
import { settledWithin, sleep } from '../../../runtime/sleep.ts'
import { createBatcher } from '../../shared/batcher.ts'
import { type AmqpChannel, type AmqpMessage, answered, closeChannel } from '../client.ts'

/** `reject` leaves the message to the dead-letter exchange of its queue. */
export type Answer = 'ack' | 'requeue' | 'reject'

/**
 * A channel defers acknowledgements to a quorum queue while 32 are not yet in the queue's log, and drops them when it closes.
 * AMQP has no way to wait for them.
 */
const burst = { count: 30, drainMs: 500 } as const

/** How long a cancellation waits for deliveries that are under way. */
const lull = { quietMs: 250, waitMsMax: 750, lookMs: 5 } as const

export interface Subscription {
  /** Resolves when the channel has closed, which requeues its unacknowledged messages. */
  readonly ended: Promise<void>
  isOver(): boolean
  /** Whether the server has accepted the consumer. */
  hasBegun(): boolean
  /** Why it has ended. */
  failure(): unknown
  /** Raises the prefetch count to this total. It never lowers it. */
  widen(room: number): void
  /** Allows this many additional messages. The value can only grow, or be reset to 0. */
  extend(extra: number): void
  /** @returns `false` if the channel closed before the server confirmed receipt. */
  settle(message: AmqpMessage, answer: Answer): Promise<boolean>
  /** Stops new deliveries. */
  cancel(): Promise<void>
  close(): Promise<void>
}

export function subscription(
  channel: AmqpChannel,
  queue: string,
  { clock, timers }: Runtime,
  take: (from: Subscription, message: AmqpMessage) => void,
  begun: () => void,
): Subscription {
  const consumers: Promise<string | undefined>[] = []
  const extras: Promise<string | undefined>[] = []
  let extraRoom = 0
  let answers = 0
  let unanswered = 0
  let activeMs = Number.NEGATIVE_INFINITY
  /** Acknowledgements wait until a cancellation has finished. */
  let cancelling: Promise<void> | undefined
  let isOver = false
  let hasBegun = false
  let room = 0
  let failure: unknown
  channel.on('error', (error) => {
    failure ??= error
  })
  let end = (): void => {}
  const ended = new Promise<void>((resolve) => {
    end = () => {
      isOver = true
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
    if (!isOver) await close()
  }

  /** A prefetch count applies only to consumers created after it, so each increase needs a new consumer. */
  async function consume(count: number): Promise<string | undefined> {
    try {
      const prefetched = channel.prefetch(count)
      const consumed = channel.consume(queue, deliver)
      const [, { consumerTag }] = await answered(timers, Promise.all([prefetched, consumed]))
      hasBegun = true
      activeMs = clock.monotonicMs()
      begun()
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
    unanswered += 1
    activeMs = clock.monotonicMs()
    take(own, message)
  }

  /**
   * Messages in transit from a quorum queue to a cancelled consumer never arrive, but count against the delivery limit. This
   * therefore withholds acknowledgements until the prefetch is used up or deliveries stop.
   */
  function cancelInLull(
    all: readonly Promise<string | undefined>[],
    allRoom: number,
  ): Promise<void> {
    const own: Promise<void> = Promise.resolve(cancelling).then(async () => {
      await Promise.all(all)
      const endMs = clock.monotonicMs() + lull.waitMsMax
      const isBusy = (): boolean => clock.monotonicMs() < Math.min(endMs, activeMs + lull.quietMs)
      while (!isOver && unanswered < allRoom && isBusy()) await sleep(timers, lull.lookMs)
      await Promise.all(all.map(cancel))
      if (cancelling === own) cancelling = undefined
    })
    cancelling = own
    return own
  }

  async function cancel(consumer: Promise<string | undefined>): Promise<void> {
    const tag = await consumer
    if (tag !== undefined && !isOver) await answered(timers, channel.cancel(tag)).catch(fail)
  }

  const heard = createBatcher<undefined, boolean>({
    defer: timers.defer,
    sizeMax: 1_000,
    inFlightMax: 4,
    async send(questions) {
      const hasHeard = await answered(timers, channel.prefetch(1)).then(() => true, fail)
      return questions.map(() => hasHeard === true)
    },
  })

  const own: Subscription = {
    ended,
    isOver: () => isOver,
    hasBegun: () => hasBegun,
    failure: () => failure ?? new Error('the channel was closed'),
    widen(wanted) {
      const more = wanted - room
      if (more <= 0 || isOver) return
      room = wanted
      consumers.push(consume(more))
    },
    extend(extra) {
      if (extra === 0 && extraRoom > 0) {
        void cancelInLull(extras.splice(0), room + extraRoom)
        extraRoom = 0
      } else if (extra > extraRoom && !isOver) {
        extras.push(consume(extra - extraRoom))
        extraRoom = extra
      }
    },
    async settle(message, answer) {
      if (cancelling !== undefined) await cancelling
      if (isOver) return false
      answers += 1
      unanswered -= 1
      activeMs = clock.monotonicMs()
      try {
        if (answer === 'ack') channel.ack(message)
        else channel.nack(message, false, answer === 'requeue')
        return await heard(undefined)
      } catch {
        return false // it is closing
      }
    },
    async cancel() {
      answers = 0
      await cancelInLull([...consumers, ...extras.splice(0)], room + extraRoom)
    },
    async close() {
      if (answers >= burst.count) await settledWithin(timers, burst.drainMs, ended)
      await close()
    },
  }
  return own
}
