/**
 * Scans a dead-letter queue. AMQP cannot peek at messages, and a quorum queue counts each requeue against its delivery limit.
 * The scan therefore replaces each remaining message with a copy at the tail, so a full scan preserves the order. In a classic
 * queue it requeues the messages.
 *
 * The scan takes the letters in batches, and only as many as the queue had at its start, so it never reaches its own
 * copies. A letter is acknowledged only after the visitor or a copy has stored it elsewhere. Whatever is unacknowledged
 * when the channel closes returns to the queue, so a failure can duplicate a letter but not lose it.
 */
import { createHash } from 'node:crypto'
import { errorMessage } from '../../../core/errors/describe-error.ts'
import { ConfigurationError, outcomeOf, UnavailableError } from '../../../core/errors/errors.ts'
import { type DeadLetter, deadLetterHeaders } from '../../../core/ports/queue-store.ts'
import { notifier } from '../../../core/runtime/notifier.ts'
import { type AmqpChannel, type AmqpMessage, closeChannel, withTimeout } from '../client.ts'
import { amqpError, missingError } from '../errors.ts'
import { parseDeaths } from '../wire/headers.ts'
import {
  deadCopy,
  decodeMessage,
  type ReceivedMessage,
  restoreRouting,
  withoutDeadHeaders,
} from '../wire/message.ts'
import type { Broker } from './broker.ts'
import type { OpenedQueue } from './opened-queue.ts'
import { fullError } from './publish-to-route.ts'

export interface ScannedLetter extends DeadLetter {
  readonly received: ReceivedMessage
  /** The queue that it came from, if it says. Several queues can share their dead letters. */
  readonly source: string | undefined
}

/** @returns `true` if the letter has been stored elsewhere, and is to be removed. */
export type Visitor = (letter: ScannedLetter) => boolean | Promise<boolean>

const batchMax = 200
/** If nothing arrives for this long, another process holds the remaining messages. */
const quietMs = 2_000
const probe = { content: Buffer.alloc(0), properties: {} }

/** Visits the letters of this queue among the first `countMax`. @param writes whether `visit` publishes. */
export async function scanDeadLetters(
  broker: Broker,
  { topology, existing }: OpenedQueue,
  { countMax, writes }: { readonly countMax: number; readonly writes: boolean },
  visit: Visitor,
): Promise<void> {
  const { commands, publisher, runtime } = broker
  const { dead, ready } = topology
  const count = await commands.ready(dead.queue)
  if (count === undefined && dead.make === undefined)
    throw missingError(`the queue "${dead.queue}"`)
  // Holdfast's own queue can still have letters from before the option was set.
  if (!count && existing?.deadLetters === 'reject' && existing.deadLetterQueue === undefined) {
    throw new ConfigurationError(
      `the queue "${existing.queue}" of RabbitMQ has deadLetters: 'reject', so its dead letters are behind its dead-letter exchange; name their queue in deadLetterQueue`,
    )
  }
  if (!count) return
  const isClassic = existing?.deadLetterQueueType === 'classic'
  if (writes || !isClassic) await requirePublishing(broker)
  const read = letterReader(runtime.clock.wallMs())
  const channel = await broker.openChannel()
  /** The letters of the current batch that may be acknowledged. */
  const finished: AmqpMessage[] = []

  async function handle(letter: ScannedLetter, isDuplicate: boolean): Promise<void> {
    // A dead-letter queue that several queues share has letters that are not this queue's. They are kept unvisited.
    const isForeign =
      existing?.deadLetterQueue !== undefined &&
      ready !== undefined &&
      (letter.source ?? ready.queue) !== ready.queue
    const isGone = isDuplicate || (!isForeign && (await visit(letter)))
    if (!isGone && isClassic) return
    if (!isGone) {
      const sent = await publisher.sendNow(dead, deadCopy(letter.received, letter))
      if (sent !== 'stored') throw fullError(dead)
    }
    finished.push(letter.received.raw)
  }

  try {
    for (let left = Math.min(count, countMax); left > 0; left -= batchMax) {
      const size = Math.min(left, batchMax)
      const letters = (await receive(broker, channel, dead.queue, size)).map(read)
      try {
        await handleAll(letters, isClassic, handle)
      } finally {
        const last = letters.at(-1)?.received.raw
        // A channel defers a burst of single acknowledgements to a quorum queue, and forgets them when it closes.
        if (last && !isClassic && finished.length === letters.length) channel.ack(last, true)
        else for (const raw of finished) channel.ack(raw)
        finished.length = 0
      }
      if (letters.length < size) break
    }
    await withTimeout(runtime.timers, channel.checkQueue(dead.queue)) // the acknowledgements have arrived
  } catch (error) {
    throw amqpError(error)
  } finally {
    await closeChannel(channel, runtime.timers)
  }
}

/** A crash in an earlier scan may have left a duplicate, which is removed once the first copy is stored. */
async function handleAll(
  letters: readonly ScannedLetter[],
  isClassic: boolean,
  handle: (letter: ScannedLetter, isDuplicate: boolean) => Promise<void>,
): Promise<void> {
  const firsts = new Map<string, Promise<void>>()
  const results = await Promise.allSettled(
    letters.map((letter) => {
      const key = `${letter.position} ${letter.message.id}`
      const first = isClassic ? undefined : firsts.get(key)
      if (first !== undefined) return first.then(() => handle(letter, true))
      const handled = handle(letter, false)
      firsts.set(key, handled)
      return handled
    }),
  )
  for (const result of results) if (result.status === 'rejected') throw result.reason
}

/** Finds a missing permission or an alarm before a letter is taken. No queue has this name. */
async function requirePublishing({ publisher }: Broker): Promise<void> {
  const nowhere = { exchange: '', routingKey: ':probe' }
  // RabbitMQ may accept one message before it blocks.
  for (let count = 0; count < 2; count++) {
    await publisher.sendNow(nowhere, probe).catch((cause: unknown) => {
      if (outcomeOf(cause) !== 'unknown') throw cause
      throw new UnavailableError(errorMessage(cause), { cause })
    })
  }
}

/** Nothing is acknowledged before the consumer is cancelled, so no more than `size` come. */
async function receive(
  { runtime: { timers } }: Broker,
  channel: AmqpChannel,
  queue: string,
  size: number,
): Promise<readonly AmqpMessage[]> {
  const messages: AmqpMessage[] = []
  const changed = notifier(timers)
  const onMessage = (message: AmqpMessage | null): void => {
    if (message !== null) messages.push(message)
    changed.notify()
  }
  await withTimeout(timers, channel.prefetch(size))
  const { consumerTag } = await withTimeout(timers, channel.consume(queue, onMessage))
  for (let before = -1; messages.length < size && messages.length > before;) {
    before = messages.length
    changed.clear()
    await changed.wait({ timeoutMs: quietMs })
  }
  await withTimeout(timers, channel.cancel(consumerTag))
  return messages
}

/** A letter that RabbitMQ has dead-lettered may have neither id nor position. It gets both from its content and place. */
function letterReader(nowMs: number): (raw: AmqpMessage) => ScannedLetter {
  const digestCounts = new Map<string, number>()
  let index = 0

  function deriveId({ content, properties }: AmqpMessage): string {
    const hash = createHash('sha256').update(content).update(JSON.stringify(properties))
    const digest = hash.digest('hex').slice(0, 32)
    const before = digestCounts.get(digest) ?? 0
    digestCounts.set(digest, before + 1)
    return `${digest}-${before}`
  }

  return (raw) => {
    const received = decodeMessage(restoreRouting(raw), nowMs, () => deriveId(raw))
    const { envelope, message } = received
    const recorded = envelope.headers ?? {}
    // A letter that Holdfast wrote has a position. Any other has the `x-death` of RabbitMQ, or nothing.
    const [death] = recorded[deadLetterHeaders.position] ? [] : parseDeaths(raw.properties.headers)
    const diedMs = Number(death?.time?.value) * 1_000 || (envelope.origin ? 0 : envelope.at)
    index = (index + 1) % 1_000_000
    // A position is 14 digits of the time of death, and 6 that tell the letters of one millisecond apart.
    const position =
      recorded[deadLetterHeaders.position] ??
      `${Math.floor(diedMs)}`.padStart(14, '0') + `${index}`.padStart(6, '0')
    const brokerReason =
      typeof death?.reason === 'string' ? `dead-lettered by RabbitMQ: ${death.reason}` : ''
    const headers = withoutDeadHeaders(message.headers)
    return {
      received,
      position,
      message: { id: message.id, body: message.body, ...(headers && { headers }) },
      reason: recorded[deadLetterHeaders.reason] ?? brokerReason,
      attempts: Number(recorded[deadLetterHeaders.attempts]) || (envelope.attempts ?? 0) + 1,
      diedAtMs: Number(position.slice(0, 14)),
      source: typeof death?.queue === 'string' ? death.queue : envelope.source,
    }
  }
}
