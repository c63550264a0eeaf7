/**
 * A topic (publish/subscribe over a log) gives each message to every group, and within a group to one process at a
 * time. It forgets a message when its time is over, not when somebody is done with it: a group can begin late, or
 * read again.
 *
 * Promised: once `send` resolves, each group handles the message at least once, in the order sent for each `key`;
 * the place where a group goes on moves only after a handler has returned.
 * Not promised: exactly one call. A process can die between its effect and the checkpoint, so make the effect
 * idempotent by the delivery's `id`.
 */

import { InvalidArgumentError } from '../../errors.ts'
import {
  requireInteger,
  requireNode,
  requireOptions,
  requireText,
  shownValue,
} from '../../ports/arguments.ts'
import type { HoldfastNode, Part } from '../../ports/node.ts'
import { checkOptionNames, optionNames } from '../../ports/options/option-names.ts'
import type { Versioned } from '../../ports/schema.ts'
import type { AsJson, Codec } from '../../ports/values/codec.ts'
import { requireVersioned } from '../../ports/versioned.ts'
import { lifecycle } from '../../runtime/lifecycle/lifecycle.ts'
import { processWide } from '../../runtime/modules/process-wide.ts'
import { senders } from '../dispatch/senders.ts'
import { type NameIfChanged, type Payloads, payloadsOf } from '../queue/payloads.ts'
import { checkGroup, type Group, type GroupOptions, groupPart } from './group.ts'
import { type OpenedLog, openedLog } from './opened-log.ts'
import {
  type EntryOptions,
  type EntryToSend,
  entryOptionNames,
  topicSender,
} from './topic-sender.ts'

export interface TopicOptions<Payload, Input = unknown> extends Versioned<Payload, Input> {
  /**
   * `lossless` from `holdfast/codecs` keeps `Date`, `Map`, `bigint` and other values that JSON changes. A consumer without
   * the codec leaves the partition of such a message to other processes. Default: payloads travel as JSON.
   */
  readonly codec?: Codec
  /**
   * How long is a message kept at least? A group that comes later misses it. 1_000 to 315_576_000_000. Default: as the
   * topic is; 604_800_000 (7 days) for a new one.
   */
  readonly retainMs?: number
  /**
   * Messages of a group are handled in as many lines as this, so no more than that at the same time. It cannot be
   * changed later. 1 to 1_000. Default: as the topic is; 16 for a new one.
   */
  readonly partitions?: number
}

/** `Payload` is what handlers get; `Input` is what `send` takes. */
export interface Topic<Payload, Input = Payload> {
  readonly name: string
  /**
   * Stores one message for all groups. What fails with `outcome-unknown` may be stored: send it again with the same
   * `id`, and each group handles it once.
   */
  send(payload: Input, options?: EntryOptions): Promise<{ readonly id: string }>
  /**
   * Stores 1 to 1_000 messages, in this order. Each stands alone: after `outcome-unknown` send those again that
   * `details.indexes` names, with the ids in `details.ids`.
   */
  sendAll(messages: readonly EntryToSend<Input>[]): Promise<void>
  /** Those who share the messages among themselves. Each group gets all of them. */
  group(name: string, options?: GroupOptions): Group<Payload>
}

/** For features that read a topic's log themselves. */
export interface TopicInternals<Payload> {
  readonly log: OpenedLog
  readonly payloads: Payloads<Payload>
  readonly options: TopicOptions<Payload>
}

/** By the function `send`, which an object that extends a topic has too. */
const internals = processWide(
  'topic.internals',
  () => new WeakMap<object, TopicInternals<unknown>>(),
)

/** @throws {InvalidArgumentError} */
export function internalsOf<Payload>(
  subject: string,
  of: Topic<Payload, never>,
): TopicInternals<Payload> {
  const found = internals.get(of?.send)
  if (found !== undefined) return found as TopicInternals<Payload>
  throw new InvalidArgumentError(`${subject} is ${shownValue(of)}; expected a topic`)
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

/** Defines a topic whose payload type JSON changes: handlers get a `Date` as a string. Use `codec` to keep it. */
export function topic<Payload = unknown>(
  node: HoldfastNode,
  name: NameIfChanged<NoInfer<Payload>>,
  options?: TopicOptions<NoInfer<Payload>> & {
    readonly schema?: undefined
    readonly codec?: undefined
  },
): Topic<AsJson<NoInfer<Payload>>, NoInfer<Payload>>
/**
 * Defines a publish/subscribe topic: each consumer group gets every message at least once. It connects when it is first used.
 *
 * With a `schema`, `send` takes the schema's input type and handlers get its output type.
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
  requireVersioned(`the topic "${name}"`, options)
  return node.part('topic', name, options, () => topicPart(node, name, options))
}

function topicPart<Payload>(
  node: HoldfastNode,
  name: string,
  options: TopicOptions<Payload>,
): Topic<Payload> & Part {
  const life = lifecycle(`topic "${name}"`)
  const log = openedLog(node, name, options)
  const payloads = payloadsOf(node, `topic "${name}"`, options)
  const sender = topicSender<Payload>(log, payloads, life.signal)
  senders.set(sender.send, { payloads, optionNames: entryOptionNames })
  internals.set(sender.send, { log, payloads, options })
  return {
    name,
    ...sender,
    group(groupName, groupOptions = {}) {
      const label = checkGroup(node, name, groupName, groupOptions)
      return node.part('group', label, groupOptions, () =>
        groupPart({ ...groupOptions, log, payloads, name: groupName, label }),
      )
    },
    ...life.running,
    async start() {
      await log.start()
    },
  }
}
