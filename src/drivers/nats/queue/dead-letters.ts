/**
 * Dead letters, read from their stream one by one. A redrive stores the message and then removes the letter: a crash
 * between the two, or a second redrive at the same time, doubles a message and loses none.
 */
import type { DeadLetter, QueueInspection } from '../../../ports/queue-store.ts'
import { requirePage, requireRedrive } from '../../shared/queue-arguments.ts'
import { decodeEnvelope, encodeEnvelope } from '../envelope.ts'
import type { NatsStreams, Stream, StreamMessage } from '../streams.ts'
import type { QueueStreams } from './queue-streams.ts'

export function deadLetterInspection(
  streams: NatsStreams,
  opened: (queue: string) => QueueStreams,
): QueueInspection {
  /** Only those that lie there now: a letter that is put back may die again at once. */
  async function* letters(dead: Stream, after: number): AsyncIterable<StreamMessage> {
    const last = (await streams.ensure(dead, {})).state.last_seq
    for (let sequence = after; sequence < last; ) {
      const found = await streams.message(dead, sequence + 1)
      if (found === undefined || found.sequence > last) return
      yield found
      sequence = found.sequence
    }
  }

  return {
    async deadLetters(queue, page) {
      const { dead } = opened(queue)
      requirePage(page)
      const found: DeadLetter[] = []
      for await (const letter of letters(dead, Number(page.after ?? 0))) {
        const { message, reason = '', attempts } = decodeEnvelope(letter)
        const position = String(letter.sequence).padStart(20, '0')
        found.push({ position, message, reason, attempts, diedAtMs: letter.storedAtMs })
        if (found.length === page.limit) break
      }
      return found
    },
    async redrive(queue, ids) {
      const { dead, ready } = opened(queue)
      requireRedrive(ids)
      let moved = 0
      for await (const letter of letters(dead, 0)) {
        const { message, publishedAtMs } = decodeEnvelope(letter)
        if (ids !== 'all' && !ids.includes(message.id)) continue
        await streams.publish(ready, encodeEnvelope({ message, publishedAtMs, attempts: 0 }))
        await streams.remove(dead, letter.sequence)
        moved += 1
      }
      return moved
    },
  }
}
