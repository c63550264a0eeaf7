/**
 * Caches the executions of long runs while they are suspended. A parent of 10,000 children wakes many times, and replaying it
 * each time would take quadratic time. A cached execution holds no lease, and catches up from the journal like any replay.
 */

import type { JournalEntry, StoredJob } from '../../../../core/ports/jobs/stored-job.ts'
import type { HoldfastNode } from '../../../../core/ports/node.ts'
import type { Timer } from '../../../../core/runtime/clock.ts'
import { processWide } from '../../../../core/runtime/modules/process-wide.ts'
import type { JobClient } from '../../core/internal-types.ts'
import type { Execution } from './execution.ts'
import { type RunContext, retryWhileLeased } from './run-context.ts'

export interface CacheHit {
  readonly execution: Execution
  /** The stored entries that its history lacks. */
  readonly later: readonly JournalEntry[]
}

/** A shorter journal is replayed in about the time of a round trip. */
const entriesMin = 32
const cacheTtlMs = 60_000
/** Shared by all workflows of a node. The count bounds the memory in the functions' variables, which cannot be measured. */
const limits = { sizeBytes: 128 * 2 ** 20, count: 2_000 } as const
/** Heap in use, as `bench/jobs/long-runs.mjs` shows it. */
const bytesPer = { execution: 16_000, entry: 600, character: 2 } as const

interface CacheEntry {
  readonly execution: Execution
  readonly job: Pick<StoredJob, 'createdAtMs' | 'input' | 'meta'>
  readonly sizeBytes: number
  readonly timer: Timer
  readonly evict: () => unknown
}

interface Budget {
  readonly all: Set<CacheEntry>
  sizeBytes: number
}

const budgets = processWide('execution-cache.budgets', () => new WeakMap<HoldfastNode, Budget>())

export class ExecutionCache {
  readonly #client: JobClient
  readonly #budget: Budget
  readonly #byId = new Map<string, CacheEntry>()

  constructor(client: JobClient) {
    const { node } = client.options
    this.#client = client
    this.#budget = budgets.get(node) ?? { all: new Set(), sizeBytes: 0 }
    budgets.set(node, this.#budget)
  }

  has(id: string): boolean {
    return this.#byId.has(id)
  }

  /** Removes the run's execution from the cache, and returns it if its history is still a prefix of the stored journal. */
  async take(context: RunContext): Promise<CacheHit | undefined> {
    const client = this.#client
    const { job } = context.claim
    const cached = this.#remove(job.id)
    if (cached === undefined || !isSameRun(cached.job, job) || job.attempt > 1) return undefined
    const { execution } = cached
    const { history, halted } = execution.replay
    if (halted !== undefined || job.entries < history.length) return undefined
    // `continueAsNew` in another process replaces the first entry, and a failover can lose the last ones.
    const { stored, lastTimedAt } = history
    const [[first], tail] = await retryWhileLeased(context, async () =>
      Promise.all([
        (await client.open()).journal(client.options.name, job.id, 0, 1),
        client.journal(job.id, lastTimedAt),
      ]),
    )
    const known = stored.slice(lastTimedAt)
    const isPrefix =
      first?.value === stored[0]?.value &&
      known.every(({ value }, index) => value === tail[index]?.value)
    return isPrefix ? { execution, later: tail.slice(known.length) } : undefined
  }

  keep({ id, createdAtMs, input, meta }: StoredJob, execution: Execution): void {
    const { timers } = this.#client.options.node.runtime
    const { history } = execution.replay
    const sizeBytes =
      bytesPer.execution +
      bytesPer.entry * history.length +
      bytesPer.character * (history.textLength + input.length)
    if (history.length < entriesMin || sizeBytes > limits.sizeBytes) return
    this.#remove(id)
    this.#freeCapacity(sizeBytes)
    const evict = (): unknown => this.#remove(id)
    const timer = timers.schedule(cacheTtlMs, evict, { background: true })
    const cached = { execution, job: { createdAtMs, input, meta }, sizeBytes, timer, evict }
    this.#byId.set(id, cached)
    this.#budget.all.add(cached)
    this.#budget.sizeBytes += sizeBytes
  }

  clear(): void {
    for (const id of this.#byId.keys()) this.#remove(id)
  }

  #remove(id: string): CacheEntry | undefined {
    const cached = this.#byId.get(id)
    if (cached === undefined) return undefined
    this.#byId.delete(id)
    cached.timer.cancel()
    this.#budget.all.delete(cached)
    this.#budget.sizeBytes -= cached.sizeBytes
    return cached
  }

  /** Evicts at random. When runs wake in rotation, the least recently used one is the one needed next. */
  #freeCapacity(sizeBytes: number): void {
    const { random } = this.#client.options.node.runtime
    const budget = this.#budget
    const { all } = budget
    while (all.size >= limits.count || budget.sizeBytes + sizeBytes > limits.sizeBytes) {
      const index = Math.floor(random.fraction('workflow-eviction') * all.size)
      Array.from(all)[index]?.evict()
    }
  }
}

const isSameRun = (a: CacheEntry['job'], b: CacheEntry['job']): boolean =>
  a.createdAtMs === b.createdAtMs && a.meta === b.meta && a.input === b.input
