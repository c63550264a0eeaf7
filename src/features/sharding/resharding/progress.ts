/**
 * The progress of one resharding: the rows that it has copied, and a warning when it is stuck. It is stuck if one wait lasts
 * too long, or if its attempts keep failing.
 */
import type { HoldfastNode } from '../../../core/ports/node.ts'
import type { Shard } from '../database/shard.ts'

export interface RowProgress {
  /** The rows written to the targets. A row that changes during the move counts again. */
  readonly rowsCopied?: number | undefined
  readonly keyInProgress?: string | undefined
}

export interface Progress {
  readonly rows: RowProgress
  onCopied(rows: number, key: string | undefined): void
  /** Stores `rows`, at most once a second. */
  saveIfDue(): Promise<void>
  /** @param cause what the operator is told if the work takes too long. */
  during<Result>(cause: () => string, work: Promise<Result>): Promise<Result>
  /** @param blocksSwitch the next attempts may copy rows and still fail in the same way. */
  onFailed(error: string, blocksSwitch: boolean): void
  onMoved(): void
  stop(): void
}

interface Wait {
  readonly sinceMs: number
  cause(): string
}

const stalledAfterMs = 10_000
const remindMs = 30_000
const intervalMs = 1_000

export function trackProgress(
  { runtime, observer }: HoldfastNode,
  fields: { readonly name: string; readonly id: string },
  stored: RowProgress,
  save: (rows: RowProgress) => Promise<void>,
): Progress {
  const { clock, timers } = runtime
  const waits = new Set<Wait>()
  let rows: RowProgress = { rowsCopied: stored.rowsCopied ?? 0 }
  let saved: { readonly rows?: RowProgress; readonly atMs: number } = { atMs: -intervalMs }
  let failure: (Wait & { readonly blocksSwitch: boolean }) | undefined
  let warnAtMs = 0
  let timer = timers.schedule(intervalMs, check, { background: true })

  function check(): void {
    timer = timers.schedule(intervalMs, check, { background: true })
    const nowMs = clock.monotonicMs()
    const stall = [...waits, failure].find((wait) => wait && nowMs - wait.sinceMs >= stalledAfterMs)
    if (stall === undefined || nowMs < warnAtMs) return
    warnAtMs = nowMs + remindMs
    const stalledMs = Math.round(nowMs - stall.sinceMs)
    observer.event('reshardingStalled', { ...fields, ...rows, stalledMs, reason: stall.cause() })
  }

  return {
    get rows() {
      return rows
    },
    onCopied(count, keyInProgress) {
      rows = { rowsCopied: (rows.rowsCopied ?? 0) + count, keyInProgress }
      if (!failure?.blocksSwitch) failure = undefined
    },
    async saveIfDue() {
      if (rows === saved.rows || clock.monotonicMs() - saved.atMs < intervalMs) return
      saved = { rows, atMs: clock.monotonicMs() }
      await save(rows)
    },
    during(cause, work) {
      const wait = { cause, sinceMs: clock.monotonicMs() }
      waits.add(wait)
      return work.finally(() => waits.delete(wait))
    },
    onFailed(error, blocksSwitch) {
      const sinceMs = failure?.sinceMs ?? clock.monotonicMs()
      failure = { sinceMs, blocksSwitch, cause: () => error }
    },
    onMoved() {
      failure = undefined
      rows = { rowsCopied: rows.rowsCopied, keyInProgress: undefined }
    },
    stop: () => timer.cancel(),
  }
}

/** Returns the shard, with a warning for each call that takes too long. */
export function watchShard({ during }: Progress, shard: Shard): Shard {
  const cause = (): string =>
    `"${shard.name}" answers slowly, or one of its transactions holds a lock that the mover needs`
  return {
    ...shard,
    run: (statement, signal) => during(cause, shard.run(statement, signal)),
    read: (steps, signal) => during(cause, shard.read(steps, signal)),
    write: (steps, signal) => during(cause, shard.write(steps, signal)),
  }
}
