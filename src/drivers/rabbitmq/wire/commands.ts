/**
 * Runs queue commands in sequence on a dedicated channel. RabbitMQ closes a channel that checks a missing queue, which would
 * fail every concurrent command.
 */
import { UnavailableError } from '../../../core/errors/errors.ts'
import type { Timers } from '../../../core/runtime/clock.ts'
import { sleep } from '../../../core/runtime/sleep.ts'
import { type AmqpChannel, type Reconnecting, withTimeout } from '../client.ts'
import { amqpError, isMissing, replyCodeOf } from '../errors.ts'

export interface QueueCommands {
  run<Value>(work: (channel: AmqpChannel) => Promise<Value>): Promise<Value>
  /** Messages that are ready there. @returns `undefined` if there is no such queue. */
  ready(queue: string): Promise<number | undefined>
  /**
   * Creates the queue unless it exists with any arguments.
   * @returns Whether it was created.
   */
  ensureQueue(queue: string, extraArguments?: object): Promise<boolean>
  /** Resolves when the queue is old enough to survive a server crash. */
  whenDurable(queue: string): Promise<void>
}

/**
 * RabbitMQ 3.10 loses even confirmed messages if it is killed within half a second of creating a quorum queue. Messages in a
 * new queue count as stored only after this delay.
 */
const durableAfterMs = 1_000
/** RabbitMQ 4 drops a message after 20 deliveries by default, but consumers set their own limit. */
const deliveryLimit = 1_000_000_000

export function queueCommands(channels: Reconnecting<AmqpChannel>, timers: Timers): QueueCommands {
  let last: Promise<unknown> = Promise.resolve()
  const notYetDurable = new Map<string, Promise<void>>()
  const creating = new Map<string, Promise<boolean>>()

  function run<Value>(work: (channel: AmqpChannel) => Promise<Value>): Promise<Value> {
    let isLate = false
    let used: AmqpChannel | undefined
    function abandon(): void {
      isLate = true
      if (used === undefined) return
      channels.forget(used)
      used.close().catch(() => {}) // mostly the server has closed it
    }
    const working = last.then(async () => {
      const channel = await channels.get()
      if (isLate) throw new UnavailableError('the command was given up')
      used = channel
      return work(channel).catch((error: unknown) => {
        abandon()
        throw amqpError(error)
      })
    })
    const result = withTimeout(timers, working, abandon)
    last = result.catch(() => {}) // its caller gets the error
    return result
  }

  async function ready(queue: string): Promise<number | undefined> {
    try {
      return (await run((channel) => channel.checkQueue(queue))).messageCount
    } catch (error) {
      if (isMissing(error)) return undefined
      throw error
    }
  }

  async function create(queue: string, extraArguments: object): Promise<boolean> {
    if ((await ready(queue)) !== undefined) return false
    const args = { 'x-queue-type': 'quorum', 'x-delivery-limit': deliveryLimit, ...extraArguments }
    try {
      await run((channel) => channel.assertQueue(queue, { durable: true, arguments: args }))
    } catch (error) {
      // Another process has just made it with other arguments.
      if (replyCodeOf(error) === 406 && (await ready(queue)) !== undefined) return false
      throw error
    }
    const durable = sleep(timers, durableAfterMs).then(() => void notYetDurable.delete(queue))
    notYetDurable.set(queue, durable)
    return true
  }

  return {
    run,
    ready,
    ensureQueue(queue, extraArguments = {}) {
      const pending = creating.get(queue)
      if (pending !== undefined) return pending
      const created = create(queue, extraArguments).finally(() => creating.delete(queue))
      creating.set(queue, created)
      return created
    },
    whenDurable: async (queue) => notYetDurable.get(queue),
  }
}
