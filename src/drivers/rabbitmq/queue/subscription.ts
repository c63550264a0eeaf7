/**
 * Subscription to a queue on one channel, from its opening to its loss. An acknowledgement has no answer in AMQP, so those
 * of one turn of the event loop are followed by a question that has one.
 */
import type { Timers } from '../../../runtime/clock.ts'
import { turnBatch } from '../../shared/turn-batch.ts'
import type { AmqpChannel, AmqpMessage } from '../client.ts'

export interface Subscription {
  readonly channel: AmqpChannel
  /** Resolves when the channel is gone: others get what it had. */
  readonly ended: Promise<void>
  isOver(): boolean
  /** Has the server accepted it? */
  hasBegun(): boolean
  /** Why it has ended. */
  failure(): unknown
  /** Makes room for so many messages in all. Never less than before. */
  widen(room: number): void
  /** Acknowledges, or puts back. @returns `false`: the channel was gone before the server had heard of it. */
  settle(message: AmqpMessage, isBack: boolean): Promise<boolean>
  /** Takes no more. */
  cancel(): Promise<void>
  close(): Promise<void>
}

export function subscription(
  channel: AmqpChannel,
  queue: string,
  { defer }: Timers,
  take: (from: Subscription, message: AmqpMessage) => void,
  begun: () => void,
): Subscription {
  const consumers: Promise<string | undefined>[] = []
  let isOver = false
  let hasBegun = false
  let room = 0
  let failure: unknown
  channel.on('error', (error) => {
    failure ??= error
  })
  const ended = new Promise<void>((resolve) => {
    channel.on('close', () => {
      isOver = true
      resolve()
    })
  })
  const close = async (): Promise<void> => {
    await channel.close().catch(() => {}) // gone already
  }

  /** The room is that of the consumers that follow, so each widening is a consumer of its own. */
  async function consume(count: number): Promise<string | undefined> {
    try {
      const prefetched = channel.prefetch(count)
      const consumed = channel.consume(queue, (message) => {
        if (message !== null) take(own, message)
        else void close() // the server has ended it: the queue was deleted or moved
      })
      await prefetched
      const { consumerTag } = await consumed
      hasBegun = true
      begun()
      return consumerTag
    } catch (error) {
      failure ??= error
      if (!isOver) await close()
      return undefined
    }
  }

  const heard = turnBatch<undefined, boolean>({
    defer,
    sizeMax: 1_000,
    inFlightMax: 4,
    async ask(questions) {
      const hasHeard = await channel.prefetch(1).then(
        () => true,
        () => false,
      )
      return questions.map(() => hasHeard)
    },
  })

  const own: Subscription = {
    channel,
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
    async settle(message, isBack) {
      if (isOver) return false
      try {
        if (isBack) channel.nack(message, false, true)
        else channel.ack(message)
        return await heard(undefined)
      } catch {
        return false // it is closing
      }
    },
    async cancel() {
      const tags = await Promise.all(consumers)
      await Promise.all(
        tags.map(async (tag) => {
          if (tag !== undefined && !isOver) await channel.cancel(tag).catch(() => {})
        }),
      )
    },
    close,
  }
  return own
}
