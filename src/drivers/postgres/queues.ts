/**
 * Queues in Postgres: one table of messages, one row for each consumer. One statement settles, shows a sign of
 * life and takes the next messages with `SKIP LOCKED`; a publisher notifies one idle consumer after its commit.
 *
 * `stats` counts rows, so it costs what the queue is long: 50 ms for 100,000 messages.
 *
 * Weaker than the port in one case: after a failover to an asynchronous replica, messages that were stored can
 * be missing, and settled ones can come again.
 */
import type {
  Published,
  QueueCapabilities,
  QueueMessage,
  QueueSettings,
  QueueStats,
} from '../../ports/queue-store.ts'
import type { Runtime } from '../../runtime/runtime.ts'
import { type ClosableQueueStore, openInflows } from '../shared/inflow/inflows.ts'
import {
  requireId,
  requireMessage,
  requireQueue,
  requireSettings,
} from '../shared/queue-arguments.ts'
import type { PostgresConnection } from './client.ts'
import { postgresConsumer } from './queue/consumer.ts'
import { postgresQueueInspection } from './queue/inspection.ts'
import { postgresPublisher } from './queue/publisher.ts'
import {
  cancelledStatement,
  cancelStatement,
  declareStatement,
  statsStatement,
  wakeStatement,
} from './queue/statements.ts'

export interface PostgresQueuesOptions {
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
  durability: 'as the server is set: synchronous_commit, on one machine',
}

interface QueueRow {
  readonly id: number
  readonly length_max: number
  readonly retain_ms: number
}

/** The tables must be there: `connection.migrate(queueTables)`. */
export function postgresQueues(
  connection: PostgresConnection,
  { runtime, namespace }: PostgresQueuesOptions,
): ClosableQueueStore {
  const inflows = openInflows({ runtime, capabilities })
  const publishers = new Map<string, (message: QueueMessage) => Promise<Published>>()
  const numbers = new Map<string, number>()
  const sleepers = wakeUps(connection, `holdfast_queue_${runtime.random.id('channel')}`)

  async function declare(queue: string, wanted: Partial<QueueSettings>): Promise<QueueRow> {
    requireQueue(queue)
    requireSettings(wanted)
    const values = [`${namespace}:${queue}`, wanted.lengthMax ?? null, wanted.retainMs ?? null]
    const [row] = await connection.query<QueueRow>(declareStatement, values)
    if (row === undefined) throw new Error('an upsert returns its row')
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
        const { clock } = runtime
        const { wake } = sleepers
        publisher = postgresPublisher({
          connection,
          clock,
          defer: runtime.timers.defer,
          wake,
          queueId: () => queueId(queue),
        })
        publishers.set(queue, publisher)
      }
      return publisher(message)
    },
    receive(queue, wanted, receiver) {
      requireQueue(queue)
      const consumer = postgresConsumer({
        ...{ connection, runtime, ttlMs: wanted.ttlMs, ...sleepers },
        queueId: () => queueId(queue),
      })
      return inflows.open(consumer, wanted, receiver)
    },
    async stats(queue) {
      const [row] = await connection.query<QueueStats>(statsStatement, [await queueId(queue)])
      if (row === undefined) throw new Error('figures are always one row')
      const { ready, oldestMs, delayed, inFlight, blocked, dead } = row
      return { ready, oldestMs, delayed, inFlight, blocked, dead }
    },
    async cancel(queue, id) {
      requireId(id)
      const values = [await queueId(queue), id]
      const [row] = await connection.query<{ cancelled: boolean }>(cancelStatement, values)
      return row?.cancelled ?? false
    },
    async cancelledAgoMs(queue, id) {
      const values = [await queueId(queue), id]
      const [row] = await connection.query<{ agoMs: number }>(cancelledStatement, values)
      return row === undefined ? undefined : Number(row.agoMs)
    },
    inspection: postgresQueueInspection({ connection, queueId, wake: sleepers.wake }),
    async close() {
      await inflows.close()
      sleepers.end()
    },
  }
}

interface WakeUps {
  listen(consumer: string, woken: () => void): Promise<string>
  forget(consumer: string): void
  wake(queueId: number): void
  end(): void
}

/** One channel for all consumers of this store. Those who ask for a wake-up while one travels share the next. */
function wakeUps(connection: PostgresConnection, channel: string): WakeUps {
  const sleepers = new Map<string, () => void>()
  const waking = new Map<number, 'once' | 'again'>()
  let listening: Promise<() => void> | undefined

  async function wake(queueId: number): Promise<void> {
    if (waking.has(queueId)) {
      waking.set(queueId, 'again')
      return
    }
    do {
      waking.set(queueId, 'once')
      // Lost, it costs a delay: who is idle looks from time to time.
      await connection.query(wakeStatement, [queueId]).catch(() => {})
    } while (waking.get(queueId) === 'again')
    waking.delete(queueId)
  }

  return {
    async listen(consumer, woken) {
      if (consumer !== '') sleepers.set(consumer, woken)
      listening ??= connection.listen(channel, {
        message: (sleeper) => sleepers.get(sleeper)?.(),
        missed() {
          for (const wakeOne of sleepers.values()) wakeOne()
        },
      })
      await listening.catch((error: unknown) => {
        listening = undefined
        throw error
      })
      return channel
    },
    forget: (consumer) => void sleepers.delete(consumer),
    wake: (queueId) => void wake(queueId),
    end: () =>
      void listening?.then(
        (end) => end(),
        () => {},
      ),
  }
}
