/**
 * `QueueInspection` on Redis: lists and redrives dead letters.
 */

import type { QueueInspection } from '../../../core/ports/queue-store.ts'
import { requirePage, requireQueue, requireRedrive } from '../../shared/queue-arguments.ts'
import { redriveScript } from './admin-scripts.ts'
import { decodeMessage } from './message.ts'
import { deadLettersScript } from './scripts.ts'
import type { RunQueueScript } from './types.ts'

type DeadLetterRow = readonly [position: string, message: string, death: string, attempts: number]

/** As many digits as the largest exact integer score of a sorted set. */
export const toPosition = (score: string): string => score.padStart(16, '0')

export function redisQueueInspection(runScript: RunQueueScript): QueueInspection {
  return {
    async deadLetters(queue, page) {
      requireQueue(queue)
      requirePage(page)
      const values = [Number(page.after ?? 0), page.limit]
      const letters = (await runScript(
        queue,
        deadLettersScript,
        values,
      )) as readonly DeadLetterRow[]
      return letters.map(([position, stored, timeAndReason, attempts]) => {
        const colon = timeAndReason.indexOf(':')
        return {
          position: toPosition(position),
          message: decodeMessage(stored).message,
          reason: timeAndReason.slice(colon + 1),
          attempts,
          diedAtMs: Number(timeAndReason.slice(0, colon)),
        }
      })
    },
    async redrive(queue, ids, positions) {
      requireQueue(queue)
      requireRedrive(ids, positions)
      const redriveBatch = async (values: readonly string[]) =>
        (await runScript(queue, redriveScript, values)) as readonly [number, string]
      if (ids !== 'all')
        return (await redriveBatch(['ids', positions?.join() ?? '', ...new Set(ids)]))[0]
      let [moved, lastPosition] = await redriveBatch(['all'])
      let total = moved
      while (moved > 0) {
        ;[moved, lastPosition] = await redriveBatch(['all', lastPosition])
        total += moved
      }
      return total
    },
  }
}
