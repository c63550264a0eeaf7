/**
 * An operator's access to queues on a SQL server.
 */
import type { QueueAdmin } from '../../../core/ports/data/queue-admin.ts'
import { queueAdmin } from '../queue-admin/admin.ts'
import { readMessagePage, toListedMessage } from '../queue-admin/rows.ts'
import type { SqlQueue, SqlQueueEngine, WithQueue } from './engine.ts'

export function sqlQueueAdmin(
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
