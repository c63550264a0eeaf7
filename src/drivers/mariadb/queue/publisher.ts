/**
 * Publishes to one queue in MariaDB: the calls of one turn become one insert and one commit, as far as they fit into a
 * packet.
 */
import type { Published, QueueMessage } from '../../../ports/queue-store.ts'
import type { Clock, Timers } from '../../../runtime/clock.ts'
import { turnBatch } from '../../shared/turn-batch.ts'
import type { MariadbConnection } from '../client.ts'
import { packetsOf } from '../packets.ts'

export interface MariadbPublisherOptions {
  readonly connection: MariadbConnection
  readonly clock: Clock
  readonly defer: Timers['defer']
  queueId(): Promise<number>
  /** Something is ready. */
  notify(): void
}

/** A full queue is noticed this late. */
const lookEveryMs = 100

const isFullStatement = `select 1 as found from holdfast_queue_message m where m.queue = ? and m.state in ('r', 'b')
  limit 1 offset ?`
const lengthStatement = 'select length_max as most from holdfast_queue where id = ?'

/** Each message stands alone: one call can fail after another has stored its part. */
type Answer = Published | { readonly failure: unknown }

export function mariadbPublisher(
  options: MariadbPublisherOptions,
): (message: QueueMessage) => Promise<Published> {
  const { connection, clock, defer, queueId, notify } = options
  let isFull = false
  let lookAtMs = 0

  async function look(queue: number): Promise<void> {
    if (clock.monotonicMs() < lookAtMs) return
    const [queueRow] = await connection.query<{ most: number }>(lengthStatement, [queue])
    const found = await connection.query(isFullStatement, [queue, (queueRow?.most ?? 1) - 1])
    isFull = found.length > 0
    lookAtMs = clock.monotonicMs() + lookEveryMs
  }

  async function store(queue: number, messages: readonly QueueMessage[]): Promise<Answer[]> {
    const isPlain = messages.every(({ once, key }) => once === undefined && key === undefined)
    const rows = messages.map((message, index) => rowOf(message, index, clock.wallMs()))
    const values = [queue, JSON.stringify(rows)]
    if (isPlain) {
      await connection.call('holdfast_queue_publish', values)
      notify()
      return messages.map(() => 'stored')
    }
    const [answers = []] = await connection.call('holdfast_queue_publish_checked', values)
    const { stored } = answers[0] as { readonly stored: string }
    const numbers = new Set(stored.split(' '))
    if (stored !== '') notify()
    return messages.map((_, index) => (numbers.has(String(index)) ? 'stored' : 'duplicate'))
  }

  const publish = turnBatch<QueueMessage, Answer>({
    defer,
    sizeMax: 1_000,
    inFlightMax: 1, // keeps the order of the calls
    async ask(messages) {
      const queue = await queueId()
      await look(queue)
      if (isFull) return messages.map(() => 'full')
      const answers: Answer[] = []
      for (const part of packetsOf(messages)) {
        const failed = (failure: unknown): Answer[] => part.map(() => ({ failure }))
        answers.push(...(await store(queue, part).catch(failed)))
      }
      return answers
    },
  })
  return async (message) => {
    const answer = await publish(message)
    if (typeof answer === 'object') throw answer.failure
    return answer
  }
}

function rowOf(message: QueueMessage, index: number, wallMs: number): object {
  const { id, body, key, headers, delayMs = 0, urgent = false, once } = message
  return {
    ...{ n: index, i: id, b: body, k: key, h: headers && JSON.stringify(headers), o: once },
    ...{ t: Math.floor(wallMs), d: delayMs, u: urgent ? 1 : 0 },
  }
}
