/**
 * Opening of the queues of a node: the engine as it is, or with what it lacks added over the node's records.
 */

import { outcomeOf } from '../../errors.ts'
import type { HoldfastNode } from '../../ports/node.ts'
import type { QueueStore } from '../../ports/queue-store.ts'
import type { RecordStore } from '../../ports/record-store.ts'
import { processWide } from '../../runtime/modules/process-wide.ts'
import { composedOver, composedQueues } from './queue-store.ts'

/** All queues of a node share one, so that it is told once what is added. */
const opened = processWide('open.opened', () => new WeakMap<QueueStore, QueueStore>())

export async function openComposedQueues(node: HoldfastNode): Promise<QueueStore> {
  const inner = await node.port('queues')
  const added = composedOver(inner.capabilities)
  if (added.length === 0) return inner
  const known = opened.get(inner)
  if (known !== undefined) return known
  const records = await recordsOf(node)
  const composed = records ? composedQueues(inner, records, node.runtime) : inner
  const first = opened.get(inner)
  if (first !== undefined) return first // somebody has opened it meanwhile
  opened.set(inner, composed)
  if (records) node.observer.event('queuesComposed', { added: added.join(', '), writes: 3 })
  return composed
}

/** Without them a queue that asks for what is missing is refused by name, and all others work. */
async function recordsOf(node: HoldfastNode): Promise<RecordStore | undefined> {
  try {
    return await node.port('records')
  } catch (error) {
    if (outcomeOf(error) === 'invalid') return undefined
    throw error
  }
}
