/**
 * Commits the checkpoint of one partition behind its handlers, at most every 25 ms and together with those of all others of
 * this process: no message waits for the commit of the one before, and few round trips are made. What a process had
 * done since then is done again if it dies.
 */

import type { Partition, Position } from '../../ports/log-store.ts'
import type { HoldfastNode } from '../../ports/node.ts'
import type { Timers } from '../../runtime/clock.ts'
import { trackOutage } from '../../runtime/lifecycle/outage.ts'
import { retryUntilDone } from '../../runtime/lifecycle/retry-loop.ts'

export interface CheckpointCommits {
  /** All up to this position has had its effect. */
  done(position: Position): void
  /** Commits at once. Resolves when the last one is stored, or the partition is lost. Never rejects. */
  flushed(): Promise<void>
}

/** Calls back at the next moment that is common to all. @returns changes its mind. */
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
