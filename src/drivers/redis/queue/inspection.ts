/**
 * `QueueInspection` on Redis: lists and redrives dead letters.
 */

import type { QueueInspection } from '../../../ports/queue-store.ts'
import { requirePage, requireQueue, requireRedrive } from '../../shared/queue-arguments.ts'
import type { AskQueue } from './ask.ts'
import { decodeMessage } from './message.ts'
import { deadLettersScript, redriveScript } from './scripts.ts'

type StoredLetter = readonly [position: string, message: string, death: string, attempts: number]

/** The number of digits in the largest exact integer score of a sorted set. */
const positionLength = 16

export function redisQueueInspection(ask: AskQueue): QueueInspection {
  return {
    async deadLetters(queue, page) {
      requireQueue(queue)
      requirePage(page)
      const values = [Number(page.after ?? 0), page.limit]
      const letters = (await ask(queue, deadLettersScript, values)) as readonly StoredLetter[]
      return letters.map(([position, stored, death, attempts]) => {
        const colon = death.indexOf(':')
        return {
          position: position.padStart(positionLength, '0'),
          message: decodeMessage(stored).message,
          reason: death.slice(colon + 1),
          attempts,
          diedAtMs: Number(death.slice(0, colon)),
        }
      })
    },
    async redrive(queue, ids) {
      requireQueue(queue)
      requireRedrive(ids)
      const ask1 = async (values: readonly string[]) =>
        (await ask(queue, redriveScript, values)) as readonly [number, string]
      if (ids !== 'all') return (await ask1(['ids', ...ids]))[0]
      let [moved, last] = await ask1(['all'])
      let all = moved
      while (moved > 0) {
        ;[moved, last] = await ask1(['all', last])
        all += moved
      }
      return all
    },
  }
}
