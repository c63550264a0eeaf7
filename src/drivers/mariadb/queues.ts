/**
 * Queues in MariaDB: one table of messages, one row for each consumer. One call settles, shows a sign of life and takes
 * the next messages with `SKIP LOCKED`. There are no notifications: idle consumers look, up to twice a second each.
 *
 * Weaker than the port in one case: after a failover to an asynchronous replica, messages that were stored can be
 * missing, and settled ones can come again.
 */

import type {
  Published,
  QueueCapabilities,
  QueueMessage,
  QueueSettings,
  QueueStats,
} from '../../ports/queue-store.ts'
import { topicSubscribers } from '../../runtime/notifier.ts'
import type { Runtime } from '../../runtime/runtime.ts'
import { type ClosableQueueStore, openInflows } from '../shared/inflow/inflows.ts'
import {
  requireId,
  requireMessage,
  requireQueue,
  requireSettings,
} from '../shared/queue-arguments.ts'
import type { MariadbConnection } from './client.ts'
import { nowUs } from './procedure.ts'
import { cancelledStatement } from './queue/cancel.ts'
import { mariadbConsumer } from './queue/consumer.ts'
import { mariadbQueueInspection } from './queue/inspection.ts'
import { mariadbPublisher } from './queue/publisher.ts'

export interface MariadbQueuesOptions {
  readonly runtime: Runtime
  /** Begins the name of every queue. */
  readonly namespace: string
}

const capabilities: QueueCapabilities = {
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
  durability: 'as the server is set: innodb_flush_log_at_trx_commit, on one machine',
}

interface QueueRow {
  readonly id: number
  readonly length_max: number
  readonly retain_ms: number
}

const countOf = (state: string): string =>
  `(select count(*) from holdfast_queue_message where queue = q.id and state = '${state}')`
const statsStatement = `select ${countOf('r')} as ready, ${countOf('l')} as held_back, ${countOf('f')} as taken,
  ${countOf('b')} as blocked, ${countOf('d')} as dead,
  cast(greatest(0, ${nowUs} - coalesce((select min(since) from holdfast_queue_message
    where queue = q.id and state = 'r'), ${nowUs})) / 1000 as double) as oldest
  from holdfast_queue q where q.id = ?`

/** The connection must have `queueTables` and `cancelProcedure`. */
export function mariadbQueues(
  connection: MariadbConnection,
  { runtime, namespace }: MariadbQueuesOptions,
): ClosableQueueStore {
  const inflows = openInflows({ runtime, capabilities })
  const publishers = new Map<string, (message: QueueMessage) => Promise<Published>>()
  const numbers = new Map<string, number>()
  /** Consumers of this process need not wait for their next look. */
  const { add, notify } = topicSubscribers()

  async function declare(queue: string, wanted: Partial<QueueSettings>): Promise<QueueRow> {
    requireQueue(queue)
    requireSettings(wanted)
    const values = [`${namespace}:${queue}`, wanted.lengthMax ?? null, wanted.retainMs ?? null]
    const [rows = []] = await connection.call('holdfast_queue_declare', values)
    const row = rows[0] as QueueRow
    numbers.set(queue, row.id)
    return row
  }
  const queueId = async (queue: string): Promise<number> =>
    numbers.get(queue) ?? (await declare(queue, {})).id

  return {
    capabilities,
    async declare(queue, wanted) {
      const { length_max, retain_ms } = await declare(queue, wanted)
      return { lengthMax: length_max, retainMs: retain_ms }
    },
    async publish(queue, message) {
      requireQueue(queue)
      requireMessage(message, capabilities)
      let publisher = publishers.get(queue)
      if (publisher === undefined) {
        publisher = mariadbPublisher({
          ...{ connection, clock: runtime.clock, defer: runtime.timers.defer },
          queueId: () => queueId(queue),
          notify: () => notify(queue),
        })
        publishers.set(queue, publisher)
      }
      return publisher(message)
    },
    receive(queue, wanted, receiver) {
      requireQueue(queue)
      const consumer = mariadbConsumer({
        ...{ connection, runtime, ttlMs: wanted.ttlMs },
        queueId: () => queueId(queue),
        listen: (woken) => add(queue, woken),
        notify: () => notify(queue),
      })
      return inflows.open(consumer, wanted, receiver)
    },
    async stats(queue) {
      type Row = Omit<QueueStats, 'oldestMs' | 'delayed' | 'inFlight'> & {
        readonly oldest: number
        readonly held_back: number
        readonly taken: number
      }
      const [row] = await connection.query<Row>(statsStatement, [await queueId(queue)])
      if (row === undefined) throw new Error('a declared queue has a row')
      const { ready, blocked, dead, held_back: delayed, taken: inFlight, oldest } = row
      return { ready, delayed, inFlight, blocked, dead, oldestMs: Math.floor(oldest) }
    },
    async cancel(queue, id) {
      requireId(id)
      const values = [await queueId(queue), id]
      const [rows = []] = await connection.call('holdfast_queue_cancel_and_forget', values)
      return Number((rows[0] as { readonly cancelled: number }).cancelled) === 1
    },
    async cancelledAgoMs(queue, id) {
      const [row] = await connection.query<{ ago: number }>(cancelledStatement, [
        await queueId(queue),
        id,
      ])
      return row === undefined ? undefined : Number(row.ago)
    },
    inspection: mariadbQueueInspection({ connection, queueId, notify }),
    close: () => inflows.close(),
  }
}
