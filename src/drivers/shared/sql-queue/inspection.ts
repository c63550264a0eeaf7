/**
 * Lists and redrives the dead letters of queues on a SQL server.
 */
import type { QueueInspection } from '../../../core/ports/queue-store.ts'
import { toPosition } from '../queue-admin/rows.ts'
import { requirePage, requireRedrive } from '../queue-arguments.ts'
import { type SqlQueue, type SqlQueueEngine, toQueueMessage, type WithQueue } from './engine.ts'

export function sqlQueueInspection(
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
