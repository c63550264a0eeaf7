/**
 * Commits a partition's checkpoint in the background, at most every 25 ms and in the same tick as the consumer's other
 * partitions. Messages do not wait for commits, and those handled since the last one are repeated after a crash.
 */

import type { Partition, Position } from '../../../core/ports/log-store.ts'
import type { HoldfastNode } from '../../../core/ports/node.ts'
import type { Timers } from '../../../core/runtime/clock.ts'
import { trackOutage } from '../../../core/runtime/lifecycle/outage.ts'
import { retryUntilDone } from '../../../core/runtime/lifecycle/retry-loop.ts'

export interface CheckpointCommitter {
  /** Records that all entries up to this position are handled. */
  markDone(position: Position): void
  /** Commits at once. Resolves when the last one is stored, or the partition is lost. Never rejects. */
  flush(): Promise<void>
}

/**
 * Runs the callback at the next shared tick.
 * @returns a function that cancels it.
 */
export type CommitTicker = (callback: () => void) => () => void

const everyMs = 25
const retryBackoff = { baseMs: 50, capMs: 2_000, jitter: 'equal' } as const

export function createCommitTicker(timers: Timers): CommitTicker {
  let next: Set<() => void> | undefined
  function scheduleTick(): Set<() => void> {
    const callbacks = new Set<() => void>()
    const callAll = (): void => {
      next = undefined
      for (const callback of callbacks) callback()
    }
    timers.schedule(everyMs, callAll, { background: true })
    return callbacks
  }
  return (callback) => {
    next ??= scheduleTick()
    const callbacks = next
    callbacks.add(callback)
    return () => void callbacks.delete(callback)
  }
}

export function createCheckpointCommitter(
  node: HoldfastNode,
  group: string,
  assignment: Partition,
  onNextTick: CommitTicker,
): CheckpointCommitter {
  const { lost: signal, number: partition } = assignment
  const task = `the checkpoint of partition ${partition} of group "${group}"`
  const fields = { name: group, partition }
  const commitOutage = trackOutage(node, {
    task,
    fields,
    failedEvent: 'positionFlushFailed',
    signal,
  })
  const retry = { outage: commitOutage, signal, backoff: retryBackoff, stream: 'topic-commit' }
  let pending: Position | undefined
  let committing: Promise<void> | undefined
  let cancel: (() => void) | undefined

  async function commit(position: Position): Promise<void> {
    // It rejects only when the partition is lost. Its next owner repeats what was not committed.
    await retryUntilDone(node.runtime, retry, () => assignment.commit(position)).catch(() => {})
  }
  function startCommit(): void {
    cancel = undefined
    if (pending === undefined) return
    const position = pending
    pending = undefined
    committing = commit(position).then(() => {
      committing = undefined
      if (pending !== undefined) cancel = onNextTick(startCommit)
    })
  }
  return {
    markDone(position) {
      pending = position
      if (committing === undefined) cancel ??= onNextTick(startCommit)
    },
    async flush() {
      while (committing !== undefined || pending !== undefined) {
        if (committing === undefined) {
          cancel?.()
          startCommit()
        }
        await committing
      }
    },
  }
}
