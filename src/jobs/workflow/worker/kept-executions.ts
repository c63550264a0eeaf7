/**
 * Keeps the executions of a few long runs in memory after their suspension. A parent of 10,000 children wakes many times, and
 * replaying it each time would be quadratic. A kept execution holds no lease: it reads what has been stored since, like any replay.
 */
import type { StoredJob } from '../../../ports/jobs/stored-job.ts'
import type { Timer } from '../../../runtime/clock.ts'
import type { JobCore } from '../../core/core-contract.ts'
import type { Execution } from './execution.ts'

export interface KeptExecutions {
  has(id: string): boolean
  /** Removes it, and returns it if its history is still the beginning of the stored journal. */
  take(job: StoredJob): Promise<Execution | undefined>
  keep(job: StoredJob, execution: Execution): void
  clear(): void
}

/** A shorter journal is replayed in a few milliseconds. */
const entriesMin = 200
/** Of all kept executions of one workflow. */
const entriesMax = 250_000
const lengthMax = 64_000_000
const countMax = 32
const keepMs = 60_000

interface Kept {
  readonly execution: Execution
  readonly createdAtMs: number
  readonly entries: number
  readonly length: number
  readonly timer: Timer
}

export function keptExecutions(core: JobCore): KeptExecutions {
  const { node, name } = core.options
  /** Oldest first. */
  const all = new Map<string, Kept>()
  let entries = 0
  let length = 0

  function remove(id: string): Kept | undefined {
    const kept = all.get(id)
    if (kept === undefined) return undefined
    all.delete(id)
    kept.timer.cancel()
    entries -= kept.entries
    length -= kept.length
    return kept
  }

  return {
    has: (id) => all.has(id),
    async take(job) {
      const kept = remove(job.id)
      if (kept?.createdAtMs !== job.createdAtMs || job.attempt > 1) return undefined
      const { history, halted } = kept.execution.replay
      if (halted !== undefined || job.entries < history.length) return undefined
      // `continueAsNew` in another process replaces the first entry.
      const [first] = await (await core.open()).journal(name, job.id, 0, 1)
      return first?.value === history.stored[0]?.value ? kept.execution : undefined
    },
    keep({ id, createdAtMs }, execution) {
      const { history } = execution.replay
      if (history.length < entriesMin) return
      remove(id)
      const timer = node.runtime.timers.schedule(keepMs, () => remove(id), { background: true })
      all.set(id, {
        execution,
        createdAtMs,
        entries: history.length,
        length: history.textLength,
        timer,
      })
      entries += history.length
      length += history.textLength
      for (const oldest of all.keys()) {
        if (all.size <= countMax && entries <= entriesMax && length <= lengthMax) break
        remove(oldest)
      }
    },
    clear() {
      for (const id of all.keys()) remove(id)
    },
  }
}
