/**
 * Declares a topic's log on first use, and again after a failure.
 */

import { outcomeOf } from '../../../core/errors/errors.ts'
import type { GroupBacklog, LogShape, LogStore } from '../../../core/ports/log-store.ts'
import type { HoldfastNode } from '../../../core/ports/node.ts'
import { openOnce } from '../../../core/runtime/lifecycle/open-once.ts'

export interface LazyLog {
  readonly node: HoldfastNode
  readonly name: string
  open(): Promise<LogStore>
  /** `undefined` until the store is open. */
  isExisting(): boolean | undefined
  /** For `node.start()`. It throws on permanent errors, and leaves a failed declaration to be retried on use. */
  start(): Promise<void>
}

const hourMs = 3_600_000

/** A group that no process runs cannot report on itself, so each process that uses the topic does, once an hour. */
function backlogReporter(
  { runtime: { clock }, observer }: HoldfastNode,
  topic: string,
  retainMs: number,
): (backlog: GroupBacklog) => void {
  const reported = new Set<string>()
  let clearAtMs = 0
  return ({ group: name, partition, unreadSinceMs, missed }) => {
    const oldestMs = clock.wallMs() - unreadSinceMs
    if (!missed && oldestMs < Math.min(retainMs, hourMs)) return
    if (clock.monotonicMs() >= clearAtMs) {
      reported.clear()
      clearAtMs = clock.monotonicMs() + hourMs
    }
    const key = `${missed} ${name}`
    if (reported.has(key)) return
    reported.add(key)
    const group = `${topic}.${name}`
    if (missed) observer.event('entriesMissed', { group, partition })
    else observer.event('groupBehind', { group, oldestMs: Math.round(oldestMs) })
  }
}

export function createLazyLog(
  node: HoldfastNode,
  name: string,
  { retainMs, partitions }: Partial<LogShape>,
): LazyLog {
  let isExisting: boolean | undefined
  async function openNow(): Promise<LogStore> {
    const store = await node.port('logs')
    isExisting = store.isExisting?.(name)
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
    store.onBacklog?.(name, backlogReporter(node, name, shape.retainMs))
    return store
  }
  const open = openOnce(openNow)
  return {
    node,
    name,
    open,
    isExisting: () => isExisting,
    async start() {
      await node.port('logs')
      await open().catch((error: unknown) => {
        // Other failures are reported by the consumer or sender that tries again.
        if (outcomeOf(error) === 'invalid') throw error
      })
    },
  }
}
