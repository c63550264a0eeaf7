/**
 * The follower that copies changes to a topic, which gives consumer groups their partitions, retries and dead letters.
 */

import type { HoldfastNode, Part } from '../../core/ports/node.ts'
import { createLifecycle } from '../../core/runtime/lifecycle/lifecycle.ts'
import { settledWithin } from '../../core/runtime/sleep.ts'
import type { Topic } from '../messaging/topic/topic.ts'
import type { Batch, StoredChange } from './change-log.ts'
import type { Following } from './follower.ts'
import type { ChangeSource } from './source.ts'

const sendMax = 1_000

/** A longer key may not fit into a message, and would hold up all later changes. */
const keyLengthMax = 40_000
const withinLimit = (change: StoredChange): StoredChange =>
  JSON.stringify(change.key ?? []).length > keyLengthMax ? { kind: 'reset' } : change

export function createPublisher(
  { runtime }: HoldfastNode,
  source: ChangeSource,
  target: Topic<unknown>,
): Part {
  let following: Following | undefined
  const { running, stopping } = createLifecycle(`the publisher of topic "${target.name}"`, {
    drain: (drainMs) => following && settledWithin(runtime.timers, drainMs, following.ended),
  })

  async function apply({ id, changes }: Batch): Promise<void> {
    const messages = changes.map(withinLimit).map(({ kind, key }, index) => ({
      payload: key === undefined ? { kind } : { kind, key: source.hasListKey ? key : key[0] },
      // Long keys with the same beginning only share a partition.
      key: JSON.stringify(key ?? [])
        .slice(0, 200)
        .toWellFormed(),
      id: `${id}-${index}`,
    }))
    for (let at = 0; at < messages.length; at += sendMax)
      await target.sendAll(messages.slice(at, at + sendMax))
  }

  return {
    ...running,
    async start() {
      following = await source.follow({ name: 'groups', start: 'oldest', stopping, apply })
    },
  }
}
