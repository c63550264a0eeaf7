/**
 * Lazy opening of a topic's log: it is declared when somebody first needs it, and tried again if that fails.
 */

import { outcomeOf } from '../../errors.ts'
import type { LogShape, LogStore } from '../../ports/log-store.ts'
import type { HoldfastNode } from '../../ports/node.ts'
import { openOnce } from '../../runtime/lifecycle/open-once.ts'

export interface OpenedLog {
  readonly node: HoldfastNode
  readonly name: string
  open(): Promise<LogStore>
  /** For `node.start()`: says what can never work. A store that is only busy is left to those who need it. */
  start(): Promise<void>
}

export function openedLog(
  node: HoldfastNode,
  name: string,
  { retainMs, partitions }: Partial<LogShape>,
): OpenedLog {
  async function openNow(): Promise<LogStore> {
    const store = await node.port('logs')
    await node.nameClaims?.claim('topic', name)
    // Who names nothing leaves the settings of others as they are.
    const shape = await store.declare(name, {
      ...(retainMs === undefined ? {} : { retainMs }),
      ...(partitions === undefined ? {} : { partitions }),
    })
    if (partitions !== undefined && partitions !== shape.partitions) {
      node.observer.event('partitionsIgnored', {
        topic: name,
        wanted: partitions,
        partitions: shape.partitions,
      })
    }
    return store
  }
  const open = openOnce(openNow)
  return {
    node,
    name,
    open,
    async start() {
      await node.port('logs')
      await open().catch((error: unknown) => {
        // Other failures are reported by the consumer or sender that tries again.
        if (outcomeOf(error) === 'invalid') throw error
      })
    },
  }
}
