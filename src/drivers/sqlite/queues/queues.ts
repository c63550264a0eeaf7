/**
 * `QueueStore` in one SQLite file, for the processes of one machine. All requests of one event loop tick become one
 * transaction, in which consumers claim what was just published.
 *
 * - Publishing waits for the disk, but deliveries and settlements do not (see `exchange.ts`).
 * - Processes wake each other with notifications. A publisher wakes all idle consumers of other processes, not just one.
 * - `stats` counts rows, so its cost grows with the queue.
 */
import type {
  Published,
  QueueCapabilities,
  QueueMessage,
  QueueSettings,
} from '../../../core/ports/queue-store.ts'
import type { Runtime } from '../../../core/runtime/runtime.ts'
import type { SqlFile } from '../../../core/runtime/sql.ts'
import {
  type ClosableQueueStore,
  openPullConsumers,
} from '../../shared/pull-consumer/pull-consumers.ts'
import {
  queueDefaults,
  requireId,
  requireMessage,
  requireQueue,
  requireSettings,
} from '../../shared/queue-arguments.ts'
import { advanceCounter, createDueClock } from '../due-clock.ts'
import { hashTopic } from '../topic.ts'
import { sqliteQueueAdmin } from './admin.ts'
import { cancelledStatement, cancelStatements } from './cancel.ts'
import { SqliteConsumer } from './consumer.ts'
import { sqliteQueueInspection } from './inspection.ts'
import { createPublisher, type WaitingConsumer } from './publisher.ts'
import { parseQueueStats, statsStatement } from './stats.ts'
import { createTickScheduler } from './tick-scheduler.ts'

export interface SqliteQueuesOptions {
  readonly runtime: Runtime
  /** Queues of two namespaces never see each other. */
  readonly namespace: string
  /** With `relaxed`, a power cut may lose the latest messages. Default: `full`. */
  readonly durability?: 'full' | 'relaxed'
}

const durabilityNotes = {
  full: 'survives a power cut once the call returned',
  relaxed: 'survives the death of the process; a power cut may take the last calls',
} as const

const capabilitiesOf = (durability: keyof typeof durabilityNotes): QueueCapabilities => ({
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
  durability: durabilityNotes[durability],
})

const DECLARE = `
  INSERT INTO holdfast_queue (namespace, name, length_max, retain_ms)
  VALUES (?1, ?2, coalesce(?3, ${queueDefaults.lengthMax}), coalesce(?4, ${queueDefaults.retainMs}))
  ON CONFLICT (namespace, name) DO UPDATE SET
    length_max = coalesce(?3, length_max), retain_ms = coalesce(?4, retain_ms)
  RETURNING id, length_max, retain_ms`

interface Queue {
  readonly topic: string
  readonly waiting: Set<WaitingConsumer>
  publish(message: QueueMessage): Promise<Published>
}

/** The file must have `002-counter.sql` and `002-queues.sql` among its migrations. Closing the store leaves the file open. */
export function sqliteQueues(file: SqlFile, options: SqliteQueuesOptions): ClosableQueueStore {
  const { runtime, namespace, durability = 'full' } = options
  const capabilities = capabilitiesOf(durability)
  const tick = createTickScheduler(runtime.timers.defer)
  const readClock = createDueClock(runtime.clock)
  const pullConsumers = openPullConsumers({ runtime, capabilities })
  const queueIds = new Map<string, number>()
  const queues = new Map<string, Queue>()
  const topicFor = (queue: string): string => hashTopic('queue', namespace, queue)

  async function declare(queue: string, requested: Partial<QueueSettings>): Promise<QueueSettings> {
    requireQueue(queue)
    requireSettings(requested)
    const parameters = [namespace, queue, requested.lengthMax ?? null, requested.retainMs ?? null]
    const { results } = await file.run({ statements: [{ sql: DECLARE, parameters }], durability })
    const { id, length_max, retain_ms } = results[0]?.rows[0] ?? {}
    queueIds.set(queue, Number(id))
    return { lengthMax: Number(length_max), retainMs: Number(retain_ms) }
  }

  async function queueId(queue: string): Promise<number> {
    if (!queueIds.has(queue)) await declare(queue, {})
    return queueIds.get(queue) ?? Number.NaN
  }

  function getQueue(name: string): Queue {
    const existing = queues.get(name)
    if (existing !== undefined) return existing
    const topic = topicFor(name)
    const waiting = new Set<WaitingConsumer>()
    const publish = createPublisher({
      file,
      runtime,
      durability,
      tick,
      topic,
      waiting,
      readClock,
      cachedQueueId: () => queueIds.get(name),
      queueId: () => queueId(name),
    })
    const created = { topic, waiting, publish }
    queues.set(name, created)
    return created
  }

  return {
    capabilities,
    declare,
    async publish(queue, message) {
      requireQueue(queue)
      requireMessage(message, capabilities)
      return getQueue(queue).publish(message)
    },
    receive(queue, receiveOptions, receiver) {
      requireQueue(queue)
      const { topic, waiting } = getQueue(queue)
      const consumer = new SqliteConsumer({
        file,
        runtime,
        tick,
        topic,
        waiting,
        readClock,
        ttlMs: receiveOptions.ttlMs,
        queueId: () => queueId(queue),
      })
      return pullConsumers.open(consumer, receiveOptions, receiver)
    },
    async stats(queue) {
      const statements = [statsStatement(await queueId(queue), readClock())]
      return parseQueueStats(await file.run({ statements, mode: 'read' }))
    },
    async cancel(queue, id) {
      requireId(id)
      const statements = [
        advanceCounter(readClock()),
        ...cancelStatements(await queueId(queue), id),
      ]
      const { results } = await file.run({ statements, durability, hints: [topicFor(queue)] })
      return results.at(-1)?.changes === 1
    },
    async cancelledAgoMs(queue, id) {
      const statement = cancelledStatement(await queueId(queue), id)
      const { results } = await file.run({
        statements: [advanceCounter(readClock()), statement],
        durability: 'relaxed',
      })
      const agoMs = results[1]?.rows[0]?.ago_ms
      return agoMs === undefined ? undefined : Number(agoMs)
    },
    inspection: sqliteQueueInspection({ file, durability, readClock, queueId, topic: topicFor }),
    admin: sqliteQueueAdmin({ file, durability, readClock, queueId, topic: topicFor }, namespace),
    close: pullConsumers.close,
  }
}
