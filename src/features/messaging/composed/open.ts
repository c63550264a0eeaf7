/**
 * Opens the node's queue store, and adds the capabilities that its engine lacks by means of the record store.
 */

import { outcomeOf } from '../../../core/errors/errors.ts'
import type { HoldfastNode } from '../../../core/ports/node.ts'
import type { QueueStore } from '../../../core/ports/queue-store.ts'
import type { RecordStore } from '../../../core/ports/record-store.ts'
import { processWide } from '../../../core/runtime/modules/process-wide.ts'
import { composedQueues, missingCapabilities } from './queue-store.ts'

/** All queues of a node share one composed store, so `queuesComposed` is reported once. */
const composedStores = processWide('open.opened', () => new WeakMap<QueueStore, QueueStore>())

export async function openComposedQueues(node: HoldfastNode): Promise<QueueStore> {
  const inner = await node.port('queues')
  const added = missingCapabilities(inner.capabilities)
  if (added.length === 0) return inner
  const existing = composedStores.get(inner)
  if (existing !== undefined) return existing
  const records = await tryOpenRecords(node)
  const composed = records ? composedQueues(inner, records, node.runtime) : inner
  const first = composedStores.get(inner)
  if (first !== undefined) return first // a concurrent call has opened it
  composedStores.set(inner, composed)
  if (records) node.observer.event('queuesComposed', { added: added.join(', '), writes: 3 })
  return composed
}

/** Without a record store, only queues that need a missing capability fail. */
async function tryOpenRecords(node: HoldfastNode): Promise<RecordStore | undefined> {
  try {
    return await node.port('records')
  } catch (error) {
    if (outcomeOf(error) === 'invalid') return undefined
    throw error
  }
}
