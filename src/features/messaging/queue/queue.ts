/**
 * A queue leases each message to one consumer, and redelivers it if that consumer crashes.
 *
 * Guaranteed: once `send` resolves, the message is delivered at least once, until a handler returns or it is dead-lettered.
 * Messages with the same key are handled one at a time in send order, and wait behind a dead letter. None is delivered before
 * its delay is over.
 *
 * Not guaranteed: exactly-once delivery. A consumer can crash between its effect and the acknowledgement, so make the effect
 * idempotent by the delivery's `id`.
 */

import {
  requireInteger,
  requireNode,
  requireOneOf,
  requireOptions,
  requireText,
} from '../../../core/options/arguments.ts'
import { withDefault } from '../../../core/options/defaults.ts'
import { checkOptionNames, optionNames } from '../../../core/options/option-names.ts'
import type { HoldfastNode, Page, Part, Running } from '../../../core/ports/node.ts'
import { trackWrites } from '../../../core/primitives/calls/pending-writes.ts'
import { createLifecycle } from '../../../core/runtime/lifecycle/lifecycle.ts'
import type { ByteCodec } from '../../../core/values/byte-codec.ts'
import type { AsStored, Codec } from '../../../core/values/codec.ts'
import type { Versioned } from '../../../core/values/schema.ts'
import { requirePayloadOptions } from '../dispatch/body-formats.ts'
import { addConsumedQueue } from '../dispatch/consumed-queues.ts'
import { senders } from '../dispatch/senders.ts'
import {
  type ConsumeAllOptions,
  type ConsumeOptions,
  type ConsumerOptions,
  checkConsumerNames,
  checkPrefetch,
  consumeAllNames,
  consumeNames,
  consumerLabels,
  resolveConsumerOptions,
} from './consume-options.ts'
import { createConsumer } from './consumer.ts'
import {
  type DeadLetter,
  discard,
  limitDeadLetters,
  listDeadLetters,
  type Redriven,
  type RedriveOptions,
  redrive,
} from './dead-letters.ts'
import { type BatchHandler, createBatchInvoker, createInvoker, type Handler } from './handler.ts'
import type { ConsumerConfig } from './in-flight.ts'
import { createLazyQueue } from './lazy-queue.ts'
import { type MessageOptions, messageOptionNames, type RoomOptions } from './message-options.ts'
import { createPayloads, type OnlyIfChanged } from './payloads.ts'
import { createSender, type MessageToSend } from './sender.ts'
import { requireSupport } from './support.ts'

export interface QueueOptions<Payload, Input = unknown> extends Versioned<Payload, Input> {
  /**
   * Replaces the default encoding, such as to keep your own classes. A consumer without
   * the codec leaves such messages in the queue.
   * For Avro, Protobuf or raw bytes, give a `ByteCodec`.
   */
  readonly codec?: Codec | ByteCodec<Payload>
  /**
   * Soft limit on waiting messages; a burst can exceed it. 1 to 10_000_000.
   * @defaultValue the queue's stored setting, or 1_000_000 for a new queue
   */
  readonly lengthMax?: number
  /**
   * Deduplication window: how long the `id` of a message is remembered. 0 to 604_800_000 (7 days).
   * @defaultValue the queue's stored setting, or 600_000 for a new queue
   */
  readonly retainMs?: number
  /**
   * What happens to later messages of a key after one becomes a dead letter. With `park` they wait among the dead letters
   * until it is redriven or discarded. With `continue` they are delivered, so a redrive changes the order.
   * @defaultValue 'park'
   */
  readonly followers?: 'continue' | 'park'
}

export type SendOptions = MessageOptions & RoomOptions

export interface QueueStats {
  /** Messages that are stored and not in flight, including delayed ones and those behind another of their key. */
  readonly waiting: number
  /** Waiting messages whose delay or backoff has not passed. */
  readonly delayed: number
  readonly inFlight: number
  readonly dead: number
  /** How long the oldest deliverable message has waited. */
  readonly oldestMs: number
}

/** `Payload` is what handlers get; `Input` is what `send` takes. */
export interface Queue<Payload, Input = Payload> {
  readonly name: string
  /**
   * Stores one message. After `outcome-unknown` it may be stored: send it again with the same `id`. If you gave no `id`,
   * sending again can store it twice; the generated one is in `details.ids`.
   * @throws {KeyReusedError} the queue remembers the `id` with another payload or key.
   */
  send(payload: Input, options?: SendOptions): Promise<{ readonly id: string }>
  /**
   * Stores 1 to 1_000 messages in order, with few round trips. It is not atomic: after `outcome-unknown`, send again those
   * that `details.indexes` lists, with the ids in `details.ids`. After any other error none is stored.
   */
  sendAll(messages: readonly MessageToSend<Input>[], options?: RoomOptions): Promise<void>
  /**
   * Adds a consumer that runs from `node.start()` until it is stopped. Returning acknowledges the message, throwing
   * retries it, and `return refuse(reason)` makes it a dead letter at once. All consumers of a queue share its messages.
   */
  consume(handler: Handler<Payload>, options?: Partial<ConsumeOptions>): Running
  /** Like `consume`, but passes up to `batchMax` waiting messages to the handler, one call at a time. */
  consumeAll(handler: BatchHandler<Payload>, options: ConsumeAllOptions): Running
  /**
   * Removes a waiting message and frees its `id`, so that `send` can use it again.
   * @returns `false` if the message is unknown, in flight or finished.
   */
  cancel(id: string): Promise<boolean>
  /** Lists dead letters, oldest first. */
  deadLetters(page?: Page): AsyncIterable<DeadLetter>
  /**
   * Moves dead letters back to the queue with a new attempt count, at once or `count` per `everyMs`. Those of one key keep
   * their order, and the messages that wait behind a dead letter return with it.
   * @returns how many were moved; fewer if the node stops. With a rate or a predicate, one call selects at most 100_000.
   */
  redrive(selector: Redriven, options?: RedriveOptions): Promise<number>
  /**
   * Deletes the dead letters with up to 1_000 ids, which can then be sent again. The messages that wait behind them continue in order.
   * @returns how many were deleted.
   */
  discard(ids: readonly string[]): Promise<number>
  /** Counts the messages of the queue. The figures may be a second old. */
  stats(): Promise<QueueStats>
}

/** For the queue of a consumer group, which decides itself which messages hold their key. */
export interface GroupQueue extends Queue<unknown> {
  consume(
    handler: Handler<unknown>,
    options?: Partial<ConsumeOptions>,
    overrides?: ConsumerOverrides,
  ): Running
}

type ConsumerOverrides = Partial<Pick<ConsumerConfig, 'holdsKey' | 'slots' | 'payloads'>>

const queueNames = optionNames<QueueOptions<unknown>>(
  {
    schema: true,
    codec: true,
    version: true,
    upgrade: true,
    lengthMax: true,
    retainMs: true,
    followers: true,
  },
  { serializer: 'codec', maxSize: 'lengthMax' },
)

/**
 * Defines a durable job queue with at-least-once delivery. It connects when it is first used.
 *
 * A message is stored when `send` resolves. If a handler throws or its process crashes, the message is retried, so
 * handlers must be idempotent.
 *
 * @example
 * const orders = queue<{ sku: string }>(node, 'orders')
 * orders.consume(({ sku }) => console.log(sku), { concurrency: 16 })
 * await orders.send(order, { id: order.id })
 */
export function queue<Payload = unknown>(
  node: HoldfastNode,
  name: string,
  options?: QueueOptions<NoInfer<Payload>> & {
    readonly schema?: undefined
    readonly codec?: undefined
  },
  ...none: OnlyIfChanged<NoInfer<Payload>>
): Queue<AsStored<NoInfer<Payload>>, NoInfer<Payload>>
/**
 * Defines a durable job queue with at-least-once delivery. It connects when it is first used.
 *
 * A message is stored when `send` resolves. If a handler throws or its process crashes, the message is retried, so
 * handlers must be idempotent. With a `schema`, `send` takes the schema's input type and handlers get its output type.
 *
 * @example
 * const orders = queue<{ sku: string }>(node, 'orders')
 * orders.consume(({ sku }) => console.log(sku), { concurrency: 16 })
 * await orders.send(order, { id: order.id })
 */
export function queue<Payload = unknown, Input = Payload>(
  node: HoldfastNode,
  name: string,
  options?: QueueOptions<Payload, Input>,
): Queue<Payload, Input>
export function queue(
  node: HoldfastNode,
  name: string,
  options: QueueOptions<unknown> = {},
): Queue<unknown> {
  requireNode(node)
  requireText('name of the queue', name, 100)
  requireOptions(`options of the queue "${name}"`, options)
  checkOptionNames(node, `queue "${name}"`, options, queueNames)
  const { lengthMax = 1, retainMs = 0, followers = 'park' } = options
  requireInteger(`lengthMax of the queue "${name}"`, lengthMax, 1, 10_000_000)
  requireInteger(`retainMs of the queue "${name}"`, retainMs, 0, 604_800_000)
  requireOneOf(`followers of the queue "${name}"`, followers, ['continue', 'park'])
  requirePayloadOptions(`the queue "${name}"`, options)
  return node.part('queue', name, options, () => createQueue(node, name, options))
}

function createQueue<Payload>(
  node: HoldfastNode,
  name: string,
  options: QueueOptions<Payload>,
): Queue<Payload> & Part {
  const lazy = createLazyQueue(node, name, options)
  const writes = trackWrites(node, `queue "${name}"`)
  const lifecycle = createLifecycle(`queue "${name}"`, {
    close(_, drainMs) {
      lazy.close()
      return writes.calls.drain(drainMs)
    },
  })
  const payloads = createPayloads(`queue "${name}"`, options)
  const { send, sendAll } = createSender<Payload>(lazy, payloads, writes, lifecycle.signal)
  const nextLabel = consumerLabels(node, 'consumer', name)

  function consume(
    handler: unknown,
    consumerOptions: ConsumerOptions,
    mode: Pick<ConsumerConfig, 'work' | 'inFlightMax' | 'callsMax' | 'isBatch'> & ConsumerOverrides,
  ): Running {
    const resolved = resolveConsumerOptions(name, handler, consumerOptions)
    addConsumedQueue(lazy)
    const label = node.singleton ? name : nextLabel()
    const holdsKey: ConsumerConfig['holdsKey'] = ({ key }) =>
      key !== undefined && options.followers !== 'continue'
    return node.part('consumer', label, {}, () =>
      createConsumer({ ...resolved, queue: lazy, label, payloads, holdsKey, ...mode }),
    )
  }

  const part: Queue<Payload> & Part = {
    name,
    send,
    sendAll,
    consume(handler, given, overrides?: ConsumerOverrides) {
      requireOptions(`options of the consumer of queue "${name}"`, given)
      const consumeOptions = withDefault(given, 'concurrency', 1)
      checkConsumerNames(node, `consume() of queue "${name}"`, consumeOptions, consumeNames)
      const callsMax = consumeOptions.concurrency
      requireInteger(`concurrency of queue "${name}"`, callsMax, 1, 10_000)
      const inFlightMax = checkPrefetch(name, consumeOptions)
      const work = createInvoker(lazy, payloads, handler)
      const mode = { work, inFlightMax, callsMax, isBatch: false }
      return consume(handler, consumeOptions, { ...mode, ...overrides })
    },
    consumeAll(handler, consumeOptions) {
      checkConsumerNames(node, `consumeAll() of queue "${name}"`, consumeOptions, consumeAllNames)
      const inFlightMax = consumeOptions?.batchMax
      requireInteger(`batchMax of queue "${name}"`, inFlightMax, 1, 10_000)
      const work = createBatchInvoker(lazy, payloads, handler)
      return consume(handler, consumeOptions, { work, inFlightMax, callsMax: 1, isBatch: true })
    },
    cancel: writes.ordered(async (id) => {
      requireText(`id of a message of queue "${name}"`, id, 200)
      const { store } = await lazy.open()
      requireSupport(name, store.capabilities, 'cancel', 'cancel()')
      return store.cancel(name, id)
    }),
    deadLetters: (page) => limitDeadLetters(node, page, listDeadLetters(lazy, payloads, page)),
    redrive(selector, rate) {
      const move = (): Promise<number> => redrive(lazy, payloads, selector, rate, lifecycle.signal)
      // With a rate it can take days, and ends early at a shutdown.
      return rate === undefined ? writes.calls.run(move) : move()
    },
    discard: (ids) => writes.calls.run(() => discard(lazy, ids)),
    async stats() {
      const { store } = await lazy.open()
      const { ready, delayed, blocked, inFlight, dead, oldestMs } = await store.stats(name)
      return { waiting: ready + delayed + blocked, delayed, inFlight, dead, oldestMs }
    },
    ...lifecycle.running,
    async start() {
      await lazy.start()
    },
  }
  senders.set(part, {
    payloads,
    optionNames: messageOptionNames,
    isForOthers: () => lazy.current()?.store.isExisting?.(name),
    cancelledAgoMs: async (id) => (await lazy.open()).store.cancelledAgoMs?.(name, id),
  })
  return part
}
