/**
 * Declares a topic's log on first use, and again after a failure.
 */

import { outcomeOf } from '../../../core/errors/errors.ts'
import type { LogShape, LogStore } from '../../../core/ports/log-store.ts'
import type { HoldfastNode } from '../../../core/ports/node.ts'
import { openOnce } from '../../../core/runtime/lifecycle/open-once.ts'

export interface LazyLog {
  readonly node: HoldfastNode
  readonly name: string
  open(): Promise<LogStore>
  /** For `node.start()`. It throws on permanent errors, and leaves a failed declaration to be retried on use. */
  start(): Promise<void>
}

export function createLazyLog(
  node: HoldfastNode,
  name: string,
  { retainMs, partitions }: Partial<LogShape>,
): LazyLog {
  async function openNow(): Promise<LogStore> {
    const store = await node.port('logs')
    await node.nameClaims?.claim('topic', name)
    // Omitted settings keep their stored values.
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
