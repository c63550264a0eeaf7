/**
 * Dead letters, read from their stream one by one. A redrive stores the message and then removes the letter: a crash
 * between the two, or a second redrive at the same time, doubles a message and loses none.
 */
import { errorMessage } from '../../../errors/describe-error.ts'
import { OutcomeUnknownError } from '../../../errors.ts'
import type { DeadLetter, QueueInspection } from '../../../ports/queue-store.ts'
import { requirePage, requireRedrive } from '../../shared/queue-arguments.ts'
import { decodeEnvelope } from '../envelope.ts'
import type { NatsStreams, Stream, StreamMessage } from '../streams.ts'
import type { QueueStreams } from './queue-streams.ts'

export function deadLetterInspection(
  streams: NatsStreams,
  opened: (queue: string) => QueueStreams,
): QueueInspection {
  /** Only those that lie there now: a letter that is put back may die again at once. */
  async function* letters(dead: Stream, after: number): AsyncIterable<StreamMessage> {
    const last = (await streams.find(dead))?.state.last_seq ?? 0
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
      const { dead, ready, put } = opened(queue)
      requireRedrive(ids)
      let moved = 0
      try {
        for await (const letter of letters(dead, 0)) {
          const { message, publishedAtMs, pairs } = decodeEnvelope(letter)
          if (ids !== 'all' && !ids.includes(message.id)) continue
          await put(ready, { message, publishedAtMs, pairs, attempts: 0 })
          moved += 1
          await streams.remove(dead, letter.sequence)
        }
      } catch (cause) {
        if (moved === 0) throw cause
        const text = `the redrive of queue "${queue}" failed after ${moved} messages`
        throw new OutcomeUnknownError(`${text}: ${errorMessage(cause)}`, { cause })
      }
      return moved
    },
  }
}
