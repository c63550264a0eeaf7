/**
 * The progress of one resharding: the rows that it has copied, and a warning when it is stuck. It is stuck if one wait lasts
 * too long, or if its attempts keep failing.
 */

import type { HoldfastNode } from '../../../core/ports/node.ts'
import type { Timer } from '../../../core/runtime/clock.ts'
import type { Shard } from '../database/shard.ts'

export interface RowProgress {
  /** The rows written to the targets. A row that changes during the move counts again. */
  readonly rowsCopied?: number | undefined
  readonly keyInProgress?: string | undefined
}

interface Wait {
  readonly sinceMs: number
  readonly cause: string
}

const stalledAfterMs = 10_000
const remindMs = 30_000
const intervalMs = 1_000

export class Progress {
  rows: RowProgress
  readonly #node: HoldfastNode
  readonly #fields: { readonly name: string; readonly id: string }
  readonly #save: (rows: RowProgress) => Promise<void>
  readonly #waits = new Set<Wait>()
  /** Set from the first of a series of failed attempts. */
  #failure: (Wait & { readonly blocksSwitch: boolean }) | undefined
  #savedRows: RowProgress | undefined
  #savedAtMs = -intervalMs
  #warnAtMs = 0
  #timer: Timer

  constructor(
    node: HoldfastNode,
    fields: { readonly name: string; readonly id: string },
    stored: RowProgress,
    save: (rows: RowProgress) => Promise<void>,
  ) {
    this.rows = { rowsCopied: stored.rowsCopied ?? 0 }
    this.#node = node
    this.#fields = fields
    this.#save = save
    this.#timer = this.#scheduleCheck()
  }

  onCopied(count: number, keyInProgress: string | undefined): void {
    this.rows = { rowsCopied: (this.rows.rowsCopied ?? 0) + count, keyInProgress }
    if (!this.#failure?.blocksSwitch) this.#failure = undefined
  }

  /** @param blocksSwitch the next attempts may copy rows and still fail in the same way. */
  onFailed(error: string, blocksSwitch: boolean): void {
    const sinceMs = this.#failure?.sinceMs ?? this.#nowMs()
    this.#failure = { sinceMs, blocksSwitch, cause: error }
  }

  onMoved(): void {
    this.#failure = undefined
    this.rows = { rowsCopied: this.rows.rowsCopied, keyInProgress: undefined }
  }

  /** Stores `rows`, at most once a second. */
  async saveIfDue(): Promise<void> {
    if (this.rows === this.#savedRows || this.#nowMs() - this.#savedAtMs < intervalMs) return
    this.#savedRows = this.rows
    this.#savedAtMs = this.#nowMs()
    await this.#save(this.rows)
  }

  /** @param cause what the operator is told if the work takes too long. */
  during<Result>(cause: string, work: Promise<Result>): Promise<Result> {
    const wait = { cause, sinceMs: this.#nowMs() }
    this.#waits.add(wait)
    return work.finally(() => this.#waits.delete(wait))
  }

  /** Returns the shard, with a warning for each call that takes too long. */
  watch(shard: Shard): Shard {
    const cause = `"${shard.name}" answers slowly, or one of its transactions holds a lock that the mover needs`
    return {
      ...shard,
      run: (statement, signal) => this.during(cause, shard.run(statement, signal)),
      read: (steps, signal) => this.during(cause, shard.read(steps, signal)),
      write: (steps, signal) => this.during(cause, shard.write(steps, signal)),
    }
  }

  stop(): void {
    this.#timer.cancel()
  }

  #nowMs(): number {
    return this.#node.runtime.clock.monotonicMs()
  }

  #scheduleCheck(): Timer {
    return this.#node.runtime.timers.schedule(intervalMs, () => this.#check(), { background: true })
  }

  #check(): void {
    this.#timer = this.#scheduleCheck()
    const nowMs = this.#nowMs()
    const waits = [...this.#waits, this.#failure]
    const stall = waits.find((wait) => wait && nowMs - wait.sinceMs >= stalledAfterMs)
    if (stall === undefined || nowMs < this.#warnAtMs) return
    this.#warnAtMs = nowMs + remindMs
    const stalledMs = Math.round(nowMs - stall.sinceMs)
    const fields = { ...this.#fields, ...this.rows, stalledMs, reason: stall.cause }
    this.#node.observer.event('reshardingStalled', fields)
  }
}
