/**
 * The server side of queues. Consumers run on other machines, so the store keeps their state in its file, and each exchange
 * request is self-contained.
 */

import { UnavailableError } from '../../core/errors/errors.ts'
import type { Published, QueueMessage, QueueStore } from '../../core/ports/queue-store.ts'
import type { Clock } from '../../core/runtime/clock.ts'
import type { SqlFile } from '../../core/runtime/sql.ts'
import { toWireError, type WireError } from '../../drivers/cluster/connection/error-codec.ts'
import type { LinkService } from '../../drivers/cluster/connection/server-connection.ts'
import type { SettledDelivery } from '../../drivers/shared/pull-consumer/pull-consumer.ts'
import { advanceCounter, createDueClock } from '../../drivers/sqlite/due-clock.ts'
import {
  type ClaimedMessage,
  parseClaimed,
  parseNextSweepMs,
} from '../../drivers/sqlite/queues/claim.ts'
import { buildExchangeBatch, unregisterStatement } from '../../drivers/sqlite/queues/exchange.ts'
import { requeueStatements } from '../../drivers/sqlite/queues/settle.ts'
import { hashTopic } from '../../drivers/sqlite/topic.ts'

/** A consumer's request. `consumer` is its id, and `question` is the request's sequence number. */
export interface SentExchange {
  readonly consumer: number
  readonly question: number
  readonly ttlMs: number
  readonly settlements: readonly SettledDelivery[]
  readonly take: number
  /** How many messages the consumer holds, excluding these settlements. */
  readonly held: number
  readonly registers: boolean
  readonly sweeps: boolean
  /** The messages that the consumer has received. Sent only after a lost response. */
  readonly known?: readonly number[]
}

export type ExchangeReply =
  | { readonly isAlive: false }
  /** `lookInMs` is the delay until the next poll. It is absent if nothing will become due. */
  | {
      readonly isAlive: true
      readonly claimed: readonly ClaimedMessage[]
      readonly lookInMs?: number
    }

export interface ServedQueuesOptions {
  readonly file: SqlFile
  readonly clock: Clock
  readonly namespace: string
  readonly queues: QueueStore
}

/** Limits the remembered sequence numbers. The least recently active consumer is evicted first. */
const consumersMax = 10_000

export const parseReceipt = (receipt: string): number => Number(receipt.split(':')[1])

export function queueService({ file, clock, namespace, queues }: ServedQueuesOptions): LinkService {
  const { inspection } = queues
  if (inspection === undefined) throw new TypeError('the store has no inspection')
  const readClock = createDueClock(clock)
  const topicFor = (queue: string): string => hashTopic('queue', namespace, queue)
  const ids = new Map<string, number>()
  const lastSequences = new Map<number, number>()

  async function getQueueId(queue: string): Promise<number> {
    const cached = ids.get(queue)
    if (cached !== undefined) return cached
    await queues.declare(queue, {})
    const sql = 'SELECT id FROM holdfast_queue WHERE namespace = ?1 AND name = ?2'
    const statements = [{ sql, parameters: [namespace, queue] }]
    const { results } = await file.run({ statements, mode: 'read' })
    const id = Number(results[0]?.rows[0]?.id)
    ids.set(queue, id)
    return id
  }

  /** A delayed request would claim messages for a consumer that no longer waits for the response. */
  function rejectStale(consumer: number, sequence: number): void {
    if ((lastSequences.get(consumer) ?? 0) >= sequence)
      throw new UnavailableError('a later request replaced this one')
    lastSequences.delete(consumer)
    lastSequences.set(consumer, sequence)
    const [oldest] = lastSequences.keys()
    if (lastSequences.size > consumersMax && oldest !== undefined) lastSequences.delete(oldest)
  }

  async function exchange(queue: string, request: SentExchange): Promise<ExchangeReply> {
    const id = await getQueueId(queue)
    rejectStale(request.consumer, request.question)
    const now = readClock()
    const { wakes, resultIndex, ...batch } = buildExchangeBatch({
      ...request,
      queue: id,
      now,
      parseReceipt,
      received: request.known,
    })
    const { results } = await file.run({ ...batch, hints: wakes ? [topicFor(queue)] : [] })
    if (results[resultIndex.heartbeat]?.changes !== 1) return { isAlive: false }
    const pollInMs = parseNextSweepMs(results.at(-1))
    return {
      isAlive: true,
      claimed: request.take > 0 ? parseClaimed(results[resultIndex.claim]) : [],
      ...(pollInMs < Number.POSITIVE_INFINITY ? { lookInMs: pollInMs } : {}),
    }
  }

  async function leave(queue: string, consumer: number, sequence: number): Promise<void> {
    rejectStale(consumer, sequence)
    const statements = [
      advanceCounter(readClock()),
      ...requeueStatements(consumer, []),
      unregisterStatement(consumer),
    ]
    await file.run({ statements, hints: [topicFor(queue)] })
  }

  /** Each message succeeds or fails independently of the others in its batch. */
  async function publish(
    queue: string,
    messages: readonly QueueMessage[],
  ): Promise<readonly (Published | WireError)[]> {
    return Promise.all(
      messages.map((message) =>
        queues.publish(queue, message).catch((error: unknown) => {
          const wireError = toWireError(error)
          if (wireError === undefined) throw error
          return wireError
        }),
      ),
    )
  }

  return {
    calls: {
      'queues.declare': queues.declare,
      'queues.publish': publish,
      'queues.exchange': exchange,
      'queues.leave': leave,
      'queues.stats': queues.stats,
      'queues.cancel': queues.cancel,
      'queues.deadLetters': inspection.deadLetters,
      'queues.redrive': inspection.redrive,
    },
    sources: {
      'queues.wakes': ({ news }, queue: string) => file.listen(topicFor(queue), () => news(0)),
    },
  }
}
