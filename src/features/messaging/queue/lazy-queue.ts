/**
 * Opens the store and declares the queue on first use, and again after a failure. The queue's sender, consumers and
 * dead-letter methods share one instance.
 */

import { outcomeOf } from '../../../core/errors/errors.ts'
import type { HoldfastNode } from '../../../core/ports/node.ts'
import type { QueueSettings, QueueStore } from '../../../core/ports/queue-store.ts'
import { openOnce } from '../../../core/runtime/lifecycle/open-once.ts'
import { openComposedQueues } from '../composed/open.ts'
import { requireSupport } from './support.ts'

export interface OpenedStore {
  readonly store: QueueStore
  /** As they were when it was opened. */
  readonly settings: QueueSettings
  /** The engine has every capability, so messages need no check. */
  readonly supportsAll: boolean
}

/** Identifies the source of a message: a queue, or a topic's consumer group. */
export interface QueueIdentity {
  readonly node: HoldfastNode
  readonly name: string
}

export interface LazyQueue extends QueueIdentity {
  open(): Promise<OpenedStore>
  /** Returns the store if it is already open. */
  current(): OpenedStore | undefined
  /** For `node.start()`. It throws on permanent errors, and leaves a failed declaration to be retried on use. */
  start(): Promise<QueueStore>
  /** Removes the queue's snapshot. */
  close(): void
}

export function createLazyQueue(
  node: HoldfastNode,
  name: string,
  definition: Partial<QueueSettings>,
): LazyQueue {
  let opened: OpenedStore | undefined
  let removeSnapshot = (): void => {}
  let isClosed = false

  function checkSupport({ capabilities }: QueueStore): void {
    const { lengthMax } = definition
    if (lengthMax !== undefined) requireSupport(name, capabilities, 'lengthMax', 'lengthMax')
  }

  async function openNow(): Promise<OpenedStore> {
    const store = await openComposedQueues(node)
    checkSupport(store)
    await node.nameClaims?.claim('queue', name)
    // Omitted settings keep their stored values.
    const { lengthMax, retainMs } = definition
    const settings = await store.declare(name, {
      ...(lengthMax === undefined ? {} : { lengthMax }),
      ...(retainMs === undefined ? {} : { retainMs }),
    })
    const supportsAll = !Object.values(store.capabilities).includes('refused')
    opened = { store, settings, supportsAll }
    if (isClosed) return opened
    removeSnapshot = node.observer.snapshot(`queues/${name}`, async () => {
      return { name, ...(await store.stats(name)) }
    })
    return opened
  }

  const open = openOnce(openNow)

  return {
    node,
    name,
    open,
    current: () => opened,
    async start() {
      const store = await openComposedQueues(node)
      await open().catch((error: unknown) => {
        // Other failures are reported by the consumer or sender that tries again.
        if (outcomeOf(error) === 'invalid') throw error
      })
      return store
    },
    close() {
      isClosed = true
      removeSnapshot()
    },
  }
}
