/**
 * Commits a partition's checkpoint in the background, at most every 25 ms and in the same tick as the consumer's other
 * partitions. Messages do not wait for commits, and those handled since the last one are repeated after a crash.
 */

import type { Partition, Position } from '../../../core/ports/log-store.ts'
import type { HoldfastNode } from '../../../core/ports/node.ts'
import type { Timers } from '../../../core/runtime/clock.ts'
import { trackOutage } from '../../../core/runtime/lifecycle/outage.ts'
import { type RetryOptions, retryUntilDone } from '../../../core/runtime/lifecycle/retry-loop.ts'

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

export class CheckpointCommitter {
  readonly #node: HoldfastNode
  readonly #assignment: Partition
  readonly #onNextTick: CommitTicker
  readonly #retry: RetryOptions
  /** The latest position that no commit has taken yet. */
  #pending: Position | undefined
  #committing: Promise<void> | undefined
  /** Cancels the commit of the next tick. */
  #cancel: (() => void) | undefined

  constructor(node: HoldfastNode, group: string, assignment: Partition, onNextTick: CommitTicker) {
    this.#node = node
    this.#assignment = assignment
    this.#onNextTick = onNextTick
    const { lost: signal, number: partition } = assignment
    const task = `the checkpoint of partition ${partition} of group "${group}"`
    const fields = { name: group, partition }
    const commitOutage = trackOutage(node, {
      task,
      fields,
      failedEvent: 'positionFlushFailed',
      signal,
    })
    this.#retry = { outage: commitOutage, signal, backoff: retryBackoff, stream: 'topic-commit' }
  }

  /** Records that all entries up to this position are handled. */
  markDone(position: Position): void {
    this.#pending = position
    if (this.#committing === undefined) this.#cancel ??= this.#onNextTick(this.#startCommit)
  }

  /** Commits at once. Resolves when the last one is stored, or the partition is lost. Never rejects. */
  async flush(): Promise<void> {
    while (this.#committing !== undefined || this.#pending !== undefined) {
      if (this.#committing === undefined) {
        this.#cancel?.()
        this.#startCommit()
      }
      await this.#committing
    }
  }

  async #commit(position: Position): Promise<void> {
    // It rejects only when the partition is lost. Its next owner repeats what was not committed.
    await retryUntilDone(this.#node.runtime, this.#retry, () =>
      this.#assignment.commit(position),
    ).catch(() => {})
  }

  readonly #startCommit = (): void => {
    this.#cancel = undefined
    if (this.#pending === undefined) return
    const position = this.#pending
    this.#pending = undefined
    this.#committing = this.#commit(position).then(() => {
      this.#committing = undefined
      if (this.#pending !== undefined) this.#cancel = this.#onNextTick(this.#startCommit)
    })
  }
}
