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
} from '../../../ports/queue-store.ts'
import type { Runtime } from '../../../runtime/runtime.ts'
import type { SqlFile } from '../../../runtime/sql.ts'
import { type ClosableQueueStore, openInflows } from '../../shared/inflow/inflows.ts'
import {
  queueDefaults,
  requireId,
  requireMessage,
  requireQueue,
  requireSettings,
} from '../../shared/queue-arguments.ts'
import { advanced } from '../counter.ts'
import { dueClock } from '../due-clock.ts'
import { topicOf } from '../topic.ts'
import { sqliteQueueAdmin } from './admin.ts'
import { cancelledStatement, cancelStatements } from './cancel.ts'
import { sqliteConsumer } from './consumer.ts'
import { sqliteQueueInspection } from './inspection.ts'
import { sqlitePublisher, type WaitingConsumer } from './publisher.ts'
import { queueStats, statsStatement } from './stats.ts'
import { turnEnd } from './turn-end.ts'

export interface SqliteQueuesOptions {
  readonly runtime: Runtime
  /** Queues of two namespaces never see each other. */
  readonly namespace: string
  /** With `relaxed`, a power cut may lose the latest messages. Default: `full`. */
  readonly durability?: 'full' | 'relaxed'
}

const durabilityOf = {
  full: 'survives a power cut once the call returned',
  relaxed: 'survives the death of the process; a power cut may take the last calls',
} as const

const capabilitiesOf = (durability: keyof typeof durabilityOf): QueueCapabilities => ({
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
  durability: durabilityOf[durability],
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

/** The file must have `counterTable` and `queueTables` among its migrations. Closing the store leaves the file open. */
export function sqliteQueues(file: SqlFile, options: SqliteQueuesOptions): ClosableQueueStore {
  const { runtime, namespace, durability = 'full' } = options
  const capabilities = capabilitiesOf(durability)
  const turn = turnEnd(runtime.timers.defer)
  const reading = dueClock(runtime.clock)
  const inflows = openInflows({ runtime, capabilities })
  const numbers = new Map<string, number>()
  const queues = new Map<string, Queue>()
  const topicFor = (queue: string): string => topicOf('queue', namespace, queue)

  async function declare(queue: string, wanted: Partial<QueueSettings>): Promise<QueueSettings> {
    requireQueue(queue)
    requireSettings(wanted)
    const parameters = [namespace, queue, wanted.lengthMax ?? null, wanted.retainMs ?? null]
    const { results } = await file.run({ statements: [{ sql: DECLARE, parameters }], durability })
    const { id, length_max, retain_ms } = results[0]?.rows[0] ?? {}
    numbers.set(queue, Number(id))
    return { lengthMax: Number(length_max), retainMs: Number(retain_ms) }
  }

  async function queueId(queue: string): Promise<number> {
    if (!numbers.has(queue)) await declare(queue, {})
    return numbers.get(queue) ?? Number.NaN
  }

  function queueOf(name: string): Queue {
    const found = queues.get(name)
    if (found !== undefined) return found
    const topic = topicFor(name)
    const waiting = new Set<WaitingConsumer>()
    const publish = sqlitePublisher({
      ...{ file, runtime, durability, turn, topic, waiting, reading },
      known: () => numbers.get(name),
      queueId: () => queueId(name),
    })
    const made = { topic, waiting, publish }
    queues.set(name, made)
    return made
  }

  return {
    capabilities,
    declare,
    async publish(queue, message) {
      requireQueue(queue)
      requireMessage(message, capabilities)
      return queueOf(queue).publish(message)
    },
    receive(queue, wanted, receiver) {
      requireQueue(queue)
      const { topic, waiting } = queueOf(queue)
      const consumer = sqliteConsumer({
        ...{ file, runtime, turn, topic, waiting, reading, ttlMs: wanted.ttlMs },
        queueId: () => queueId(queue),
      })
      return inflows.open(consumer, wanted, receiver)
    },
    async stats(queue) {
      const statements = [statsStatement(await queueId(queue), reading())]
      return queueStats(await file.run({ statements, mode: 'read' }))
    },
    async cancel(queue, id) {
      requireId(id)
      const statements = [advanced(reading()), ...cancelStatements(await queueId(queue), id)]
      const { results } = await file.run({ statements, durability, hints: [topicFor(queue)] })
      return results.at(-1)?.changes === 1
    },
    async cancelledAgoMs(queue, id) {
      const asked = cancelledStatement(await queueId(queue), id)
      const { results } = await file.run({
        statements: [advanced(reading()), asked],
        durability: 'relaxed',
      })
      const agoMs = results[1]?.rows[0]?.ago_ms
      return agoMs === undefined ? undefined : Number(agoMs)
    },
    inspection: sqliteQueueInspection({ file, durability, reading, queueId, topic: topicFor }),
    admin: sqliteQueueAdmin({ file, durability, reading, queueId, topic: topicFor }, namespace),
    close: inflows.close,
  }
}
