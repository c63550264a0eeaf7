/**
 * Lists and redrives dead letters. A redrive stores the message before it removes the dead letter, so a crash or a concurrent
 * redrive can duplicate a message but cannot lose it.
 */
import { errorMessage } from '../../../core/errors/describe-error.ts'
import { OutcomeUnknownError } from '../../../core/errors/errors.ts'
import type { DeadLetter, QueueInspection } from '../../../core/ports/queue-store.ts'
import { requirePage, requireRedrive } from '../../shared/queue-arguments.ts'
import { decodeEnvelope } from '../envelope.ts'
import type { NatsStreams, Stream, StreamMessage } from '../streams.ts'
import type { QueueStreams } from './queue-streams.ts'

const positionOf = ({ sequence }: StreamMessage): string => String(sequence).padStart(20, '0')

export function deadLetterInspection(
  streams: NatsStreams,
  getStreams: (queue: string) => QueueStreams,
): QueueInspection {
  /** Stops at the current end of the stream, because a redriven message may be dead-lettered again immediately. */
  async function* letters(dead: Stream, after: number): AsyncIterable<StreamMessage> {
    const last = (await streams.find(dead))?.state.last_seq ?? 0
    for (let sequence = after; sequence < last;) {
      const message = await streams.message(dead, sequence + 1)
      if (message === undefined || message.sequence > last) return
      yield message
      sequence = message.sequence
    }
  }

  return {
    async deadLetters(queue, page) {
      const { dead } = getStreams(queue)
      requirePage(page)
      const result: DeadLetter[] = []
      for await (const letter of letters(dead, Number(page.after ?? 0))) {
        const { message, reason = '', attempts } = decodeEnvelope(letter)
        const position = positionOf(letter)
        result.push({ position, message, reason, attempts, diedAtMs: letter.storedAtMs })
        if (result.length === page.limit) break
      }
      return result
    },
    async redrive(queue, ids, positions) {
      const { dead, ready, put } = getStreams(queue)
      requireRedrive(ids, positions)
      let moved = 0
      try {
        for await (const letter of letters(dead, 0)) {
          const { message, publishedAtMs, pairs } = decodeEnvelope(letter)
          if (ids !== 'all' && !ids.includes(message.id)) continue
          if (positions?.includes(positionOf(letter)) === false) continue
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
