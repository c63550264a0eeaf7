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

import { ClosedError, InvalidArgumentError } from '../../errors.ts'
import {
  requireInteger,
  requireNode,
  requireOptions,
  requireText,
  shownValue,
} from '../../ports/arguments.ts'
import type { HoldfastNode, Part } from '../../ports/node.ts'
import type { Versioned } from '../../ports/schema.ts'
import { processWide } from '../../runtime/modules/process-wide.ts'
import { checkVersioned, type Payloads, payloadsOf } from '../queue/payloads.ts'
import { checkGroup, type Group, type GroupOptions, groupPart } from './group.ts'
import { type OpenedLog, openedLog } from './opened-log.ts'
import { type EntryOptions, type EntryToSend, topicSender } from './topic-sender.ts'

export interface TopicOptions<Payload> extends Versioned<Payload> {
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

export interface Topic<Payload> {
  readonly name: string
  /**
   * Stores one message for all groups. What fails with `outcome-unknown` may be stored: send it again with the same
   * `id`, and each group handles it once.
   */
  send(payload: Payload, options?: EntryOptions): Promise<{ readonly id: string }>
  /**
   * Stores 1 to 1_000 messages, in this order. Each stands alone: after `outcome-unknown` send those again that
   * `details.indexes` names, with the ids in `details.ids`.
   */
  sendAll(messages: readonly EntryToSend<Payload>[]): Promise<void>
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
export function internalsOf<Payload>(subject: string, of: Topic<Payload>): TopicInternals<Payload> {
  const found = internals.get(of?.send)
  if (found !== undefined) return found as TopicInternals<Payload>
  throw new InvalidArgumentError(`${subject} is ${shownValue(of)}; expected a topic`)
}

/** Defines a topic. Opens nothing. */
export function topic<Payload = unknown>(
  node: HoldfastNode,
  name: string,
  options: TopicOptions<Payload> = {},
): Topic<Payload> {
  requireNode(node)
  requireText('name of the topic', name, 90)
  requireOptions(`options of the topic "${name}"`, options)
  const { retainMs = 1_000, partitions = 1 } = options
  requireInteger(`retainMs of the topic "${name}"`, retainMs, 1_000, 315_576_000_000)
  requireInteger(`partitions of the topic "${name}"`, partitions, 1, 1_000)
  checkVersioned(`topic "${name}"`, options)
  return node.part('topic', name, options, () => topicPart(node, name, options))
}

function topicPart<Payload>(
  node: HoldfastNode,
  name: string,
  options: TopicOptions<Payload>,
): Topic<Payload> & Part {
  const over = new AbortController()
  const log = openedLog(node, name, options)
  const payloads = payloadsOf(`topic "${name}"`, options)
  const stop = async (): Promise<void> => {
    over.abort(new ClosedError(`the node stops, and with it the topic "${name}"`))
  }
  const sender = topicSender(log, payloads, over.signal)
  internals.set(sender.send, { log, payloads, options })
  return {
    name,
    ...sender,
    group(groupName, groupOptions = {}) {
      const label = checkGroup(name, groupName, groupOptions)
      return node.part('group', label, groupOptions, () =>
        groupPart({ log, payloads, name: groupName, label, ...groupOptions }),
      )
    },
    signal: over.signal,
    async start() {
      await log.start()
    },
    stop,
    [Symbol.asyncDispose]: stop,
  }
}
