/**
 * Commits a partition's checkpoint in the background, at most every 25 ms and in the same tick as the consumer's other
 * partitions. Messages do not wait for commits, and those handled since the last one are repeated after a crash.
 */

import type { Partition, Position } from '../../ports/log-store.ts'
import type { HoldfastNode } from '../../ports/node.ts'
import type { Timers } from '../../runtime/clock.ts'
import { trackOutage } from '../../runtime/lifecycle/outage.ts'
import { retryUntilDone } from '../../runtime/lifecycle/retry-loop.ts'

export interface CheckpointCommits {
  /** Records that all entries up to this position are handled. */
  done(position: Position): void
  /** Commits at once. Resolves when the last one is stored, or the partition is lost. Never rejects. */
  flushed(): Promise<void>
}

/**
 * Runs the callback at the next shared tick.
 * @returns a function that cancels it.
 */
export type CommitPace = (callback: () => void) => () => void

const everyMs = 25
const retryPause = { baseMs: 50, capMs: 2_000, jitter: 'equal' } as const

export function commitPace(timers: Timers): CommitPace {
  let next: Set<() => void> | undefined
  function planned(): Set<() => void> {
    const those = new Set<() => void>()
    const callAll = (): void => {
      next = undefined
      for (const one of those) one()
    }
    timers.schedule(everyMs, callAll, { background: true })
    return those
  }
  return (callback) => {
    next ??= planned()
    const those = next
    those.add(callback)
    return () => void those.delete(callback)
  }
}

export function checkpointCommits(
  node: HoldfastNode,
  group: string,
  part: Partition,
  pace: CommitPace,
): CheckpointCommits {
  const { lost: signal, number: partition } = part
  const task = `the checkpoint of partition ${partition} of group "${group}"`
  const fields = { name: group, partition }
  const failing = trackOutage(node, { task, fields, failedEvent: 'positionFlushFailed', signal })
  const retry = { outage: failing, signal, backoff: retryPause, stream: 'topic-commit' }
  let wanted: Position | undefined
  let committing: Promise<void> | undefined
  let cancel: (() => void) | undefined

  async function commit(position: Position): Promise<void> {
    // It rejects only when the partition is lost. Its next owner repeats what was not committed.
    await retryUntilDone(node.runtime, retry, () => part.commit(position)).catch(() => {})
  }
  function begin(): void {
    cancel = undefined
    if (wanted === undefined) return
    const position = wanted
    wanted = undefined
    committing = commit(position).then(() => {
      committing = undefined
      if (wanted !== undefined) cancel = pace(begin)
    })
  }
  return {
    done(position) {
      wanted = position
      if (committing === undefined) cancel ??= pace(begin)
    },
    async flushed() {
      while (committing !== undefined || wanted !== undefined) {
        if (committing === undefined) {
          cancel?.()
          begin()
        }
        await committing
      }
    },
  }
}
