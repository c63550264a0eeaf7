/**
 * Lazy opening of a queue: its store is opened and the queue declared when somebody first needs it, and both are
 * tried again if they fail. What sends, consumes and shows dead letters shares one of these.
 */

import { outcomeOf } from '../../errors.ts'
import type { HoldfastNode } from '../../ports/node.ts'
import type { QueueSettings, QueueStore } from '../../ports/queue-store.ts'
import { openOnce } from '../../runtime/lifecycle/open-once.ts'
import { openComposedQueues } from '../composed/open.ts'
import { requireSupport } from './support.ts'

/** The one place where queues get their engine, with what it lacks added over records. */
export function openQueueStore(node: HoldfastNode): Promise<QueueStore> {
  return openComposedQueues(node)
}

export interface OpenedStore {
  readonly store: QueueStore
  /** As they were when it was opened. */
  readonly settings: QueueSettings
  /** Whatever a message asks for, the engine has it. */
  readonly refusesNothing: boolean
}

/** What work on a message needs to know of where it came from, be it a queue or a group of a topic. */
export interface QueueIdentity {
  readonly node: HoldfastNode
  readonly name: string
}

export interface OpenedQueue extends QueueIdentity {
  open(): Promise<OpenedStore>
  /** The same without waiting, if it is open. */
  current(): OpenedStore | undefined
  /**
   * For `node.start()`: says what can never work. A store that is only busy is left to those who need it, because
   * they try again.
   */
  start(): Promise<QueueStore>
  /** Withdraws what the console sees. */
  close(): void
}

export interface QueueDefinition extends Partial<QueueSettings> {
  readonly followers?: 'continue' | 'park'
}

export function openedQueue(
  node: HoldfastNode,
  name: string,
  definition: QueueDefinition,
): OpenedQueue {
  let opened: OpenedStore | undefined
  let withdraw = (): void => {}
  let isClosed = false

  function checkSupport({ capabilities }: QueueStore): void {
    const { followers, lengthMax } = definition
    if (followers === 'park') requireSupport(name, capabilities, 'orderByKey', "followers: 'park'")
    if (lengthMax !== undefined) requireSupport(name, capabilities, 'lengthMax', 'lengthMax')
  }

  async function openNow(): Promise<OpenedStore> {
    const store = await openQueueStore(node)
    checkSupport(store)
    await node.nameClaims?.claim('queue', name)
    // Who names no limit leaves that of others as it is.
    const { lengthMax, retainMs } = definition
    const settings = await store.declare(name, {
      ...(lengthMax === undefined ? {} : { lengthMax }),
      ...(retainMs === undefined ? {} : { retainMs }),
    })
    const refusesNothing = !Object.values(store.capabilities).includes('refused')
    opened = { store, settings, refusesNothing }
    if (isClosed) return opened
    withdraw = node.observer.snapshot(`queues/${name}`, async () => {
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
      const store = await openQueueStore(node)
      await open().catch((error: unknown) => {
        // Other failures are reported by the consumer or sender that tries again.
        if (outcomeOf(error) === 'invalid') throw error
      })
      return store
    },
    close() {
      isClosed = true
      withdraw()
    },
  }
}
