/**
 * Caches the executions of long runs while they are suspended. A parent of 10,000 children wakes many times, and replaying it
 * each time would take quadratic time. A cached execution holds no lease, and catches up from the journal like any replay.
 */
import type { JournalEntry, StoredJob } from '../../../ports/jobs/stored-job.ts'
import type { HoldfastNode } from '../../../ports/node.ts'
import type { Timer } from '../../../runtime/clock.ts'
import type { JobClient } from '../../core/internal-types.ts'
import type { Execution } from './execution.ts'
import { persistently, type RunContext } from './run-context.ts'

export interface Resumed {
  readonly execution: Execution
  /** The stored entries that its history lacks. */
  readonly later: readonly JournalEntry[]
}

export interface KeptExecutions {
  has(id: string): boolean
  /** Removes the run's execution from the cache, and returns it if its history is still a prefix of the stored journal. */
  take(context: RunContext): Promise<Resumed | undefined>
  keep(job: StoredJob, execution: Execution): void
  clear(): void
}

/** A shorter journal is replayed in about the time of a round trip. */
const entriesMin = 32
const keepMs = 60_000
/** Shared by all workflows of a node. The count bounds the memory in the functions' variables, which cannot be measured. */
const limits = { sizeBytes: 128 * 2 ** 20, count: 2_000 } as const
/** Heap in use, as `bench/jobs/long-runs.mjs` shows it. */
const bytesPer = { execution: 16_000, entry: 600, character: 2 } as const

interface Kept {
  readonly execution: Execution
  readonly job: Pick<StoredJob, 'createdAtMs' | 'input' | 'meta'>
  readonly sizeBytes: number
  readonly timer: Timer
  readonly evict: () => unknown
}

interface Budget {
  readonly all: Set<Kept>
  sizeBytes: number
}

const budgets = new WeakMap<HoldfastNode, Budget>()

export function keptExecutions(core: JobClient): KeptExecutions {
  const { node, name } = core.options
  const { timers, random } = node.runtime
  const byId = new Map<string, Kept>()
  const budget = budgets.get(node) ?? { all: new Set(), sizeBytes: 0 }
  budgets.set(node, budget)

  function remove(id: string): Kept | undefined {
    const kept = byId.get(id)
    if (kept === undefined) return undefined
    byId.delete(id)
    kept.timer.cancel()
    budget.all.delete(kept)
    budget.sizeBytes -= kept.sizeBytes
    return kept
  }

  /** Evicts at random. When runs wake in rotation, the least recently used one is the one needed next. */
  function makeRoom(sizeBytes: number): void {
    const { all } = budget
    while (all.size >= limits.count || budget.sizeBytes + sizeBytes > limits.sizeBytes) {
      const index = Math.floor(random.fraction('workflow-eviction') * all.size)
      Array.from(all)[index]?.evict()
    }
  }

  return {
    has: (id) => byId.has(id),
    async take(context) {
      const { job } = context.claim
      const kept = remove(job.id)
      if (kept === undefined || !isSameRun(kept.job, job) || job.attempt > 1) return undefined
      const { execution } = kept
      const { history, halted } = execution.replay
      if (halted !== undefined || job.entries < history.length) return undefined
      // `continueAsNew` in another process replaces the first entry, and a failover can lose the last ones.
      const [[first], [last, ...later]] = await persistently(context, async () =>
        Promise.all([
          (await core.open()).journal(name, job.id, 0, 1),
          core.journal(job.id, history.length - 1),
        ]),
      )
      const { stored } = history
      const isPrefix = first?.value === stored[0]?.value && last?.value === stored.at(-1)?.value
      return isPrefix ? { execution, later } : undefined
    },
    keep({ id, createdAtMs, input, meta }, execution) {
      const { history } = execution.replay
      const sizeBytes =
        bytesPer.execution +
        bytesPer.entry * history.length +
        bytesPer.character * (history.textLength + input.length)
      if (history.length < entriesMin || sizeBytes > limits.sizeBytes) return
      remove(id)
      makeRoom(sizeBytes)
      const evict = (): unknown => remove(id)
      const timer = timers.schedule(keepMs, evict, { background: true })
      const kept = { execution, job: { createdAtMs, input, meta }, sizeBytes, timer, evict }
      byId.set(id, kept)
      budget.all.add(kept)
      budget.sizeBytes += sizeBytes
    },
    clear() {
      for (const id of byId.keys()) remove(id)
    },
  }
}

const isSameRun = (one: Kept['job'], other: Kept['job']): boolean =>
  one.createdAtMs === other.createdAtMs && one.meta === other.meta && one.input === other.input
