/**
 * The types that the files of a schedule share.
 */

import type { Running } from '../../../core/ports/node.ts'
import type { DueTimes } from '../../../core/primitives/cron/due-times.ts'
import type { CronSpec } from './cron-spec.ts'

export interface ScheduledRun {
  /** The scheduled time. Derive dates from it and not from the clock, because a run can be late. */
  readonly due: Date
  /** An idempotency key, the same when the run is repeated after a crash. At most 140 characters. */
  readonly id: string
  /** Aborts at shutdown, after `timeoutMs`, when the next run replaces this one, or when the lease is lost. */
  readonly signal: AbortSignal
}

/** What `schedule` returns. `pause`, `resume` and `trigger` apply to all processes, and `stop` only to this one. */
export interface Schedule extends Running {
  /** Nothing is due until `resume`, also after a restart. A run in progress finishes, and a `trigger` that has not begun is withdrawn. */
  pause(): Promise<void>
  /** The due times of the pause are skipped. */
  resume(): Promise<void>
  /**
   * Requests one run now, even during a pause or outside `startAtMs` and `endAtMs`. It resolves when the request is stored. `overlap`
   * applies, and requests and a due time that wait together make one run.
   */
  trigger(): Promise<void>
}

export interface ScheduleDefinition {
  readonly name: string
  readonly line: CronSpec
  readonly times: DueTimes
  readonly crashesMax: number
  readonly run: (run: ScheduledRun) => unknown
  readonly missed: 'skip' | 'once' | 'all'
  readonly overlap: 'allow' | 'forbid' | 'replace'
  readonly timeoutMs: number | undefined
  readonly ttlMs: number
}
