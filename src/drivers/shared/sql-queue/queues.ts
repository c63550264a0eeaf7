/**
 * Queues on a SQL server: one table of messages, and one row for each consumer. One round trip settles, sends a
 * heartbeat and takes the next messages with `SKIP LOCKED`.
 *
 * Weaker than the port in one case: after a failover to an asynchronous replica, stored messages can be missing, and
 * settled ones can be delivered again.
 */

import type { QueueAdmin } from '../../../core/ports/data/queue-admin.ts'
import type {
  Published,
  QueueCapabilities,
  QueueInspection,
  QueueMessage,
  QueueSettings,
} from '../../../core/ports/queue-store.ts'
import type { Runtime } from '../../../core/runtime/runtime.ts'
import { type ClosableQueueStore, openPullConsumers } from '../pull-consumer/pull-consumers.ts'
import { queueAdmin } from '../queue-admin/admin.ts'
import { readMessagePage, toListedMessage, toPosition } from '../queue-admin/rows.ts'
import {
  requireId,
  requireMessage,
  requirePage,
  requireQueue,
  requireRedrive,
  requireSettings,
} from '../queue-arguments.ts'
import { sqlConsumer } from './consumer.ts'
import {
  type QueueRow,
  type SqlQueue,
  type SqlQueueEngine,
  toQueueMessage,
  type WithQueue,
} from './engine.ts'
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

/** An operator's access to queues on a SQL server. */
function sqlQueueAdmin(
  engine: SqlQueueEngine,
  namespace: string,
  withQueue: (name: string) => WithQueue,
): QueueAdmin {
  const prefix = `${namespace}:`

  async function discardAll(queue: SqlQueue): Promise<number> {
    const last = await engine.lastDeadPosition(queue)
    let total = 0
    for (let count = -1; count !== 0; total += count)
      count = await engine.discard(queue, null, last)
    return total
  }

  async function discardIds(
    queue: SqlQueue,
    ids: readonly string[],
    positions: readonly string[] | undefined,
  ): Promise<number> {
    const count = await engine.discard(queue, ids, '0', positions)
    // A parked key may continue.
    if (count > 0) engine.wake(queue)
    return count
  }

  return queueAdmin({
    // The semicolon follows the colon in byte order.
    names: async () =>
      (await engine.names(prefix, `${namespace};`)).map((name) => name.slice(prefix.length)),
    read: (queue, query) => readMessagePage(query, (rows) => engine.list(prefix + queue, rows)),
    find: async (queue, id) => (await engine.find(prefix + queue, id)).map(toListedMessage),
    discard: (name, ids, positions) =>
      withQueue(name)((queue) =>
        ids === 'all' ? discardAll(queue) : discardIds(queue, ids, positions),
      ),
    async pause(name, isPaused) {
      await withQueue(name)((queue) => engine.pause(queue, isPaused))
    },
    isPaused: (queue) => engine.isPaused(prefix + queue),
  })
}

/** Lists and redrives the dead letters of queues on a SQL server. */
function sqlQueueInspection(
  engine: SqlQueueEngine,
  withQueue: (name: string) => WithQueue,
): QueueInspection {
  async function redrive(
    queue: SqlQueue,
    ids: readonly string[] | 'all',
    positions: readonly string[] | undefined,
  ): Promise<number> {
    const wakeIfMoved = (moved: number): number => {
      if (moved > 0) engine.wake(queue)
      return moved
    }
    if (ids !== 'all') return wakeIfMoved(await engine.redrive(queue, ids, positions))
    // A message that fails again gets a later position, so the loop ends.
    const last = await engine.lastDeadPosition(queue)
    let total = 0
    for (let moved = -1; moved !== 0; total += moved) {
      moved = wakeIfMoved(await engine.redriveUpTo(queue, last))
    }
    return total
  }

  return {
    async deadLetters(name, page) {
      requirePage(page)
      const rows = await withQueue(name)((queue) =>
        engine.deadLetters(queue, page.after ?? '0', page.limit),
      )
      return rows.map((row) => ({
        position: toPosition(row.position),
        message: toQueueMessage(row),
        reason: row.reason,
        attempts: row.attempts,
        diedAtMs: row.died_ms,
      }))
    },
    async redrive(name, ids, positions) {
      requireRedrive(ids, positions)
      return withQueue(name)((queue) => redrive(queue, ids, positions))
    },
  }
}
