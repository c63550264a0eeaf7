/**
 * Queues on a SQL server: one table of messages, and one row for each consumer. One round trip settles, sends a
 * heartbeat and takes the next messages with `SKIP LOCKED`.
 *
 * Weaker than the port in one case: after a failover to an asynchronous replica, stored messages can be missing, and
 * settled ones can be delivered again.
 */
import type {
  Published,
  QueueCapabilities,
  QueueMessage,
  QueueSettings,
} from '../../../core/ports/queue-store.ts'
import type { Runtime } from '../../../core/runtime/runtime.ts'
import { type ClosableQueueStore, openPullConsumers } from '../pull-consumer/pull-consumers.ts'
import { requireId, requireMessage, requireQueue, requireSettings } from '../queue-arguments.ts'
import { sqlQueueAdmin } from './admin.ts'
import { sqlConsumer } from './consumer.ts'
import type { QueueRow, SqlQueue, SqlQueueEngine, WithQueue } from './engine.ts'
import { sqlQueueInspection } from './inspection.ts'
import { sqlPublisher } from './publisher.ts'

export interface SqlQueuesOptions {
  readonly runtime: Runtime
  /** The prefix of every queue's name. */
  readonly namespace: string
}

const sqlCapabilities: Omit<QueueCapabilities, 'durability'> = {
  delay: 'native',
  delayMaxMs: 3_155_760_000_000,
  delayRounding: 0,
  urgent: 'native',
  onceRemembered: 'native',
  onceWhileWaiting: 'native',
  cancel: 'native',
  orderByKey: 'native',
  deadLetters: 'native',
  lengthMax: 'composed',
  ttlMinMs: 100,
  lease: 'timed',
  receipts: 'fenced',
}

export function sqlQueues(
  engine: SqlQueueEngine,
  { runtime, namespace }: SqlQueuesOptions,
): ClosableQueueStore {
  const capabilities = { ...sqlCapabilities, durability: engine.durability }
  const pullConsumers = openPullConsumers({ runtime, capabilities })
  const publishers = new Map<string, (message: QueueMessage) => Promise<Published>>()
  const declared = new Map<string, SqlQueue>()
  /** The settings that this process has declared, kept to declare them again after the tables were emptied or restored. */
  const settings = new Map<string, Partial<QueueSettings>>()

  async function declare(
    queue: string,
    options: Partial<QueueSettings>,
  ): Promise<QueueRow & SqlQueue> {
    requireQueue(queue)
    requireSettings(options)
    const name = `${namespace}:${queue}`
    const row = await engine.declare(name, options.lengthMax ?? null, options.retainMs ?? null)
    declared.set(queue, { id: row.id, name })
    if (Object.keys(options).length > 0)
      settings.set(queue, { lengthMax: row.length_max, retainMs: row.retain_ms })
    return { ...row, name }
  }
  const find = async (queue: string): Promise<SqlQueue> =>
    declared.get(queue) ?? declare(queue, settings.get(queue) ?? {})
  const withQueue =
    (queue: string): WithQueue =>
    async (work) => {
      const stored = declared.get(queue) ?? (await find(queue))
      try {
        return await work(stored)
      } catch (error) {
        if (!engine.isGone?.(error)) throw error
        if (declared.get(queue)?.id === stored.id) {
          declared.delete(queue)
          engine.reportGone?.(stored)
        }
        return work(await find(queue))
      }
    }

  return {
    capabilities,
    async declare(queue, options) {
      const { length_max, retain_ms } = await declare(queue, options)
      return { lengthMax: length_max, retainMs: retain_ms }
    },
    async publish(queue, message) {
      requireQueue(queue)
      requireMessage(message, capabilities)
      let publisher = publishers.get(queue)
      if (publisher === undefined) {
        publisher = sqlPublisher(engine, runtime, withQueue(queue))
        publishers.set(queue, publisher)
      }
      return publisher(message)
    },
    receive(queue, options, receiver) {
      requireQueue(queue)
      const { clock } = runtime
      const consumer = sqlConsumer(engine, {
        clock,
        ttlMs: options.ttlMs,
        find: () => find(queue),
        withQueue: withQueue(queue),
      })
      return pullConsumers.open(consumer, options, receiver)
    },
    stats: (queue) => withQueue(queue)(engine.stats),
    async cancel(queue, id) {
      requireId(id)
      return withQueue(queue)((stored) => engine.cancel(stored, id))
    },
    cancelledAgoMs: (queue, id) => withQueue(queue)((stored) => engine.cancelledAgoMs(stored, id)),
    inspection: sqlQueueInspection(engine, withQueue),
    admin: sqlQueueAdmin(engine, namespace, withQueue),
    async close() {
      await pullConsumers.close()
      engine.close?.()
    },
  }
}
