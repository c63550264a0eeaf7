/**
 * The types that the files of a schedule share.
 */

import type { DueTimes } from '../../primitives/cron/due-times.ts'
import type { CronSpec } from './cron-spec.ts'

export interface ScheduledRun {
  /** The scheduled time. Derive dates from it and not from the clock, because a run can be late. */
  readonly due: Date
  /** An idempotency key, the same when the run is repeated after a crash. At most 140 characters. */
  readonly id: string
  /** Aborts at shutdown, after `timeoutMs`, when the next run replaces this one, or when the lease is lost. */
  readonly signal: AbortSignal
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
