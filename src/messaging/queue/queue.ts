/**
 * A queue hands each message to one consumer, keeps it for that one while it works, and gives it to
 * another if the first dies. Think of a cloakroom: the message stays in the house until somebody
 * returns with the ticket of this very visit.
 *
 * Promised: once `send` resolves the message is delivered at least once until a handler returns (or it
 * becomes a dead letter); messages with the same key are handled one at a time in the order sent; never
 * before their delay is over.
 * Not promised: exactly one delivery. A consumer can die between its effect and the acknowledgement, so
 * make the effect idempotent by the delivery's `id`.
 */

import {
  requireInteger,
  requireNode,
  requireOneOf,
  requireOptions,
  requireText,
} from '../../ports/arguments.ts'
import type { HoldfastNode, Page, Part, Running } from '../../ports/node.ts'
import { checkOptionNames, optionNames } from '../../ports/options/option-names.ts'
import type { Versioned } from '../../ports/schema.ts'
import type { AsJson, Codec } from '../../ports/values/codec.ts'
import { requireVersioned } from '../../ports/versioned.ts'
import { lifecycle } from '../../runtime/lifecycle/lifecycle.ts'
import { senders } from '../dispatch/senders.ts'
import {
  type ConsumeAllOptions,
  type ConsumeOptions,
  type ConsumerOptions,
  checkConsumer,
  checkConsumerNames,
  consumeAllNames,
  consumeNames,
} from './consume-options.ts'
import { consumer } from './consumer.ts'
import {
  type DeadLetter,
  deadLettersOf,
  type Redriven,
  type RedriveOptions,
  redrive,
} from './dead-letters.ts'
import { type BatchHandler, batchWork, type Handler, singleWork } from './handler.ts'
import type { ConsumerPlan } from './in-flight.ts'
import { type MessageOptions, messageOptionNames, type RoomOptions } from './message-options.ts'
import { openedQueue } from './opened-queue.ts'
import { type NameIfChanged, payloadsOf } from './payloads.ts'
import { type MessageToSend, sender } from './sender.ts'
import { requireSupport } from './support.ts'

export interface QueueOptions<Payload, Input = unknown> extends Versioned<Payload, Input> {
  /**
   * `lossless` from `holdfast/codecs` keeps `Date`, `Map`, `bigint` and other values that JSON changes. A consumer without
   * the codec leaves such messages in the queue. Default: payloads travel as JSON.
   */
  readonly codec?: Codec
  /**
   * Messages that wait, at most. A brake and not a border: bursts may pass it. 1 to 10_000_000. Default: as the queue
   * is; 1_000_000 for a new one.
   */
  readonly lengthMax?: number
  /**
   * How long is the `id` of a message remembered, so that sending again stores it once? 0 to 604_800_000 (7 days).
   * Default: as the queue is; 600_000 for a new one.
   */
  readonly retainMs?: number
  /**
   * What happens to the rest of a key whose message became a dead letter? `continue`: it goes on. `park`: it joins the
   * letter, until `redrive` puts the whole key back in its order. Default `continue`.
   */
  readonly followers?: 'continue' | 'park'
}

export type SendOptions = MessageOptions & RoomOptions

export interface QueueStats {
  /** Sent and not in hand: also those that are delayed, or behind another of their key. */
  readonly waiting: number
  /** Those of them whose time has not come. */
  readonly delayed: number
  readonly inFlight: number
  readonly dead: number
  /** How long the oldest that could be delivered has waited. */
  readonly oldestMs: number
}

/** `Payload` is what handlers get; `Input` is what `send` takes. */
export interface Queue<Payload, Input = Payload> {
  readonly name: string
  /**
   * Stores one message. What fails with `outcome-unknown` may be stored: send again with the same `id`. If you gave
   * none, it may then be stored twice, under the id in `details.ids`.
   */
  send(payload: Input, options?: SendOptions): Promise<{ readonly id: string }>
  /**
   * Stores 1 to 1_000 messages, in this order, with few round trips. Each stands alone: after `outcome-unknown` send
   * those again that `details.indexes` names, with the ids in `details.ids`. After any other error none is stored.
   */
  sendAll(messages: readonly MessageToSend<Input>[], options?: RoomOptions): Promise<void>
  /**
   * Handles messages from `node.start()` on, until it is stopped. Returning acknowledges; throwing tries again later;
   * `return refuse('…')` makes a dead letter at once. Each call is a consumer of its own: several share the messages.
   */
  consume(handler: Handler<Payload>, options: ConsumeOptions): Running
  /** The same for work that is cheaper together: whatever waits, up to `batchMax`, in one call at a time. */
  consumeAll(handler: BatchHandler<Payload>, options: ConsumeAllOptions): Running
  /**
   * Removes a waiting message and frees its `id`, so that `send` can use it again.
   * @returns `false` if the message was already delivered, or is unknown.
   */
  cancel(id: string): Promise<boolean>
  deadLetters(page?: Page): AsyncIterable<DeadLetter>
  /**
   * Puts dead letters back, those of one key in their order; all at once or `count` per `everyMs`. A letter of a parked
   * key brings the whole key along.
   * @returns how many; fewer if the node stops. With a pace or a function at most 100_000 in one call.
   */
  redrive(which: Redriven, options?: RedriveOptions): Promise<number>
  stats(): Promise<QueueStats>
}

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

/** Defines a durable queue whose payload type JSON changes: handlers get a `Date` as a string. Use `codec` to keep it. */
export function queue<Payload = unknown>(
  node: HoldfastNode,
  name: NameIfChanged<NoInfer<Payload>>,
  options?: QueueOptions<NoInfer<Payload>> & {
    readonly schema?: undefined
    readonly codec?: undefined
  },
): Queue<AsJson<NoInfer<Payload>>, NoInfer<Payload>>
/**
 * Defines a durable queue with at-least-once delivery. It connects when it is first used.
 *
 * With a `schema`, `send` takes the schema's input type and handlers get its output type.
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
  const { lengthMax = 1, retainMs = 0, followers = 'continue' } = options
  requireInteger(`lengthMax of the queue "${name}"`, lengthMax, 1, 10_000_000)
  requireInteger(`retainMs of the queue "${name}"`, retainMs, 0, 604_800_000)
  requireOneOf(`followers of the queue "${name}"`, followers, ['continue', 'park'])
  requireVersioned(`the queue "${name}"`, options)
  return node.part('queue', name, options, () => queuePart(node, name, options))
}

function queuePart<Payload>(
  node: HoldfastNode,
  name: string,
  options: QueueOptions<Payload>,
): Queue<Payload> & Part {
  const opened = openedQueue(node, name, options)
  const life = lifecycle(`queue "${name}"`, { close: opened.close })
  const payloads = payloadsOf(node, `queue "${name}"`, options)
  const { send, sendAll } = sender<Payload>(opened, payloads, life.signal)
  senders.set(send, {
    payloads,
    optionNames: messageOptionNames,
    cancelledAgoMs: async (id) => (await opened.open()).store.cancelledAgoMs?.(name, id),
  })
  let consumers = 0

  function consume(
    handler: unknown,
    consumerOptions: ConsumerOptions,
    own: Pick<ConsumerPlan, 'work' | 'inFlightMax' | 'isBatch'>,
  ): Running {
    const known = checkConsumer(name, handler, consumerOptions)
    consumers += 1
    const label = consumers === 1 ? name : `${name} ${consumers}`
    const parksKey = options.followers === 'park'
    return node.part('consumer', label, {}, () =>
      consumer({ ...known, ...own, queue: opened, label, payloads, parksKey }),
    )
  }

  return {
    name,
    send,
    sendAll,
    consume(handler, consumeOptions) {
      checkConsumerNames(node, `consume() of queue "${name}"`, consumeOptions, consumeNames)
      const inFlightMax = consumeOptions?.concurrency
      requireInteger(`concurrency of queue "${name}"`, inFlightMax, 1, 10_000)
      const work = singleWork(opened, payloads, handler)
      return consume(handler, consumeOptions, { work, inFlightMax, isBatch: false })
    },
    consumeAll(handler, consumeOptions) {
      checkConsumerNames(node, `consumeAll() of queue "${name}"`, consumeOptions, consumeAllNames)
      const inFlightMax = consumeOptions?.batchMax
      requireInteger(`batchMax of queue "${name}"`, inFlightMax, 1, 10_000)
      const work = batchWork(opened, payloads, handler)
      return consume(handler, consumeOptions, { work, inFlightMax, isBatch: true })
    },
    async cancel(id) {
      requireText(`id of a message of queue "${name}"`, id, 200)
      const { store } = await opened.open()
      requireSupport(name, store.capabilities, 'cancel', 'cancel()')
      return store.cancel(name, id)
    },
    deadLetters: (page) => deadLettersOf(opened, payloads, page),
    redrive: (which, pace) => redrive(opened, payloads, which, pace, life.signal),
    async stats() {
      const { store } = await opened.open()
      const { ready, delayed, blocked, inFlight, dead, oldestMs } = await store.stats(name)
      return { waiting: ready + delayed + blocked, delayed, inFlight, dead, oldestMs }
    },
    ...life.running,
    async start() {
      await opened.start()
    },
  }
}
