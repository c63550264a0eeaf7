/**
 * Publish/subscribe over a log. Every group gets each message, and one process of the group handles it. Messages are kept
 * until their retention ends, so a group can start late or replay, and beyond that until the groups have read them.
 *
 * Guaranteed: once `send` resolves, each group handles the message at least once, in send order for each `key`. The checkpoint
 * advances only after the handler has returned. Not guaranteed: exactly-once delivery. A process can crash between its effect
 * and the checkpoint, so make the effect idempotent by the delivery's `id`.
 */

import { InvalidArgumentError } from '../../../core/errors/errors.ts'
import {
  requireInteger,
  requireNode,
  requireOptions,
  requireText,
  shownValue,
} from '../../../core/options/arguments.ts'
import { checkOptionNames, optionNames } from '../../../core/options/option-names.ts'
import type { HoldfastNode, Part } from '../../../core/ports/node.ts'
import { trackCalls } from '../../../core/runtime/lifecycle/calls/running-calls.ts'
import { createLifecycle } from '../../../core/runtime/lifecycle/lifecycle.ts'
import { processWide } from '../../../core/runtime/modules/process-wide.ts'
import type { ByteCodec } from '../../../core/values/byte-codec.ts'
import type { AsStored, Codec } from '../../../core/values/codec.ts'
import type { Versioned } from '../../../core/values/schema.ts'
import { requirePayloadOptions } from '../dispatch/body-formats.ts'
import { senders } from '../dispatch/senders.ts'
import { createPayloads, type OnlyIfChanged, type Payloads } from '../queue/payloads.ts'
import { checkGroup, createGroup, deleteGroup, type Group } from './group.ts'
import { isAmbiguous } from './group-label.ts'
import { createLazyLog, type LazyLog } from './lazy-log.ts'
import {
  createTopicSender,
  type EntryOptions,
  type EntryToSend,
  entryOptionNames,
} from './topic-sender.ts'
import type { GroupOptions } from './types.ts'

export interface TopicOptions<Payload, Input = unknown> extends Versioned<Payload, Input> {
  /**
   * Replaces the default encoding, such as to keep your own classes. A consumer without
   * the codec leaves the partition of such a message to other processes.
   * For Avro, Protobuf or raw bytes, give a `ByteCodec`.
   */
  readonly codec?: Codec | ByteCodec<Payload>
  /**
   * Retention: how long a message is kept at least. One that a group has not read stays longer, except on Kafka and NATS.
   * 1_000 to 315_576_000_000 (10 years).
   * @defaultValue the topic's stored setting, or 604_800_000 (7 days) for a new topic
   */
  readonly retainMs?: number
  /**
   * The number of partitions, which is the most messages that one group handles at the same time. It cannot be changed
   * later. 1 to 1_000.
   * @defaultValue the topic's stored setting, or 16 for a new topic
   */
  readonly partitions?: number
}

/** `Payload` is what handlers get; `Input` is what `send` takes. */
export interface Topic<Payload, Input = Payload> {
  readonly name: string
  /** Stores one message for all groups. After `outcome-unknown` it may be stored: send it again with the same `id`. */
  send(payload: Input, options?: EntryOptions): Promise<{ readonly id: string }>
  /**
   * Stores 1 to 1_000 messages in order. It is not atomic: after `outcome-unknown`, send again those that
   * `details.indexes` lists, with the ids in `details.ids`.
   */
  sendAll(messages: readonly EntryToSend<Input>[]): Promise<void>
  /** Defines a consumer group. Each group gets every message, and the processes of one group share them. */
  group(name: string, options?: GroupOptions): Group<Payload>
  /**
   * Deletes the checkpoints of a group, so that the topic keeps no messages for it. Its dead letters stay. It fails while the
   * group has consumers, and does nothing if there is no such group.
   */
  deleteGroup(name: string): Promise<void>
}

/** For features that read a topic's log themselves. */
export interface TopicInternals<Payload> {
  readonly log: LazyLog
  readonly payloads: Payloads<Payload>
  readonly options: TopicOptions<Payload>
}

/** By the function `send`, which an object that extends a topic has too. */
const internals = processWide(
  'topic.internals',
  () => new WeakMap<object, TopicInternals<unknown>>(),
)

/** @throws {InvalidArgumentError} */
export function getTopicInternals<Payload>(
  subject: string,
  value: Topic<Payload, never>,
): TopicInternals<Payload> {
  const entry = internals.get(value?.send)
  if (entry !== undefined) return entry as TopicInternals<Payload>
  throw new InvalidArgumentError(`${subject} is ${shownValue(value)}; expected a topic`)
}

const topicNames = optionNames<TopicOptions<unknown>>(
  { schema: true, codec: true, version: true, upgrade: true, retainMs: true, partitions: true },
  {
    serializer: 'codec',
    numPartitions: 'partitions',
    retention: 'retainMs',
    retentionMs: 'retainMs',
  },
)

/**
 * Defines a publish/subscribe topic. It connects when it is first used.
 *
 * Each consumer group gets every message at least once, in FIFO order for each `key`, so handlers must be idempotent.
 *
 * @example
 * const placed = topic<{ sku: string }>(node, 'order-placed')
 * placed.group('shipping').consume(({ sku }) => console.log(sku), { concurrency: 4 })
 * await placed.send(order, { key: order.customerId })
 */
export function topic<Payload = unknown>(
  node: HoldfastNode,
  name: string,
  options?: TopicOptions<NoInfer<Payload>> & {
    readonly schema?: undefined
    readonly codec?: undefined
  },
  ...none: OnlyIfChanged<NoInfer<Payload>>
): Topic<AsStored<NoInfer<Payload>>, NoInfer<Payload>>
/**
 * Defines a publish/subscribe topic. It connects when it is first used.
 *
 * Each consumer group gets every message at least once, in FIFO order for each `key`, so handlers must be idempotent. With
 * a `schema`, `send` takes the schema's input type and handlers get its output type.
 *
 * @example
 * const placed = topic<{ sku: string }>(node, 'order-placed')
 * placed.group('shipping').consume(({ sku }) => console.log(sku), { concurrency: 4 })
 * await placed.send(order, { key: order.customerId })
 */
export function topic<Payload = unknown, Input = Payload>(
  node: HoldfastNode,
  name: string,
  options?: TopicOptions<Payload, Input>,
): Topic<Payload, Input>
export function topic(
  node: HoldfastNode,
  name: string,
  options: TopicOptions<unknown> = {},
): Topic<unknown> {
  requireNode(node)
  requireText('name of the topic', name, 90)
  requireOptions(`options of the topic "${name}"`, options)
  checkOptionNames(node, `topic "${name}"`, options, topicNames)
  const { retainMs = 1_000, partitions = 1 } = options
  requireInteger(`retainMs of the topic "${name}"`, retainMs, 1_000, 315_576_000_000)
  requireInteger(`partitions of the topic "${name}"`, partitions, 1, 1_000)
  requirePayloadOptions(`the topic "${name}"`, options)
  return node.part('topic', name, options, () => createTopic(node, name, options))
}

function createTopic<Payload>(
  node: HoldfastNode,
  name: string,
  options: TopicOptions<Payload>,
): Topic<Payload> & Part {
  const calls = trackCalls(node, `topic "${name}"`)
  const lifecycle = createLifecycle(`topic "${name}"`, { drain: calls.drain })
  const log = createLazyLog(node, name, options)
  const payloads = createPayloads(`topic "${name}"`, options)
  const sender = createTopicSender<Payload>(log, payloads, calls, lifecycle.stopping)
  internals.set(sender.send, { log, payloads, options })
  const part: Topic<Payload> & Part = {
    name,
    ...sender,
    group(groupName, groupOptions = {}) {
      const label = checkGroup(node, name, groupName, groupOptions)
      // Until it has claimed a label, a group with a dot is told from others by the length of its topic's name.
      const [kind, key] = isAmbiguous(label)
        ? ['topic-group', `${name.length}:${label}`]
        : ['group', label]
      return node.part(kind, key, { ...groupOptions, payloads }, () =>
        createGroup({ ...groupOptions, log, payloads, name: groupName, label }),
      )
    },
    deleteGroup: (groupName) =>
      calls.run(async () => {
        requireText(`name of a group of topic "${name}"`, groupName, 90)
        await deleteGroup(log, groupName)
      }),
    ...lifecycle.running,
    async start() {
      await log.start()
    },
  }
  senders.set(part, { payloads, optionNames: entryOptionNames, isForOthers: log.isExisting })
  return part
}
