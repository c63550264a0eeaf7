/**
 * The health and the workers of a job or workflow name, as read from the store. These types contain no user data.
 */
import type { JobKind } from '../../../../core/ports/jobs/job-store.ts'

export interface WorkHealth {
  /** The number of jobs that are ready to run. `oldestMs` is the longest wait among them. */
  readonly ready: number
  readonly oldestMs: number
  /** The number of expired leases that no worker has reclaimed. It is unknown for workflow runs. */
  readonly expired: number
  /** Live workers, and the sum of their concurrency. Absent if the store keeps no list of workers. */
  readonly workers?: { readonly count: number; readonly concurrency: number } | undefined
  /** Leases that have not expired. */
  readonly leased?: number | undefined
  /** The limits of the newest live worker that has any. `text` describes them all. */
  readonly limits?: WorkLimits | undefined
  /** The limiters for which jobs wait. Absent if there are none. */
  readonly quotas?: readonly string[] | undefined
  /** A job that all live workers keep skipping. If `version` is absent, they cannot read it. */
  readonly stranded?: { readonly id: string; readonly version?: number | undefined } | undefined
  /** Whether a live worker retains failed work for less than `recentMs`. */
  readonly forgetsFailures?: boolean | undefined
  /** `ready` as this console saw it in the last two minutes, oldest first. */
  readonly backlog: readonly BacklogSample[]
  /** The last `recentMs`, and about an hour before that. */
  readonly recent: Outcomes
  readonly earlier: Outcomes
}

export interface WorkLimits {
  readonly text: string
  readonly permits?: number | undefined
  /** It has a rate limit, or limits for each group. */
  readonly hasOthers: boolean
}

export const recentMs = 600_000

export interface BacklogSample {
  readonly agoMs: number
  readonly ready: number
}

export interface Outcomes {
  readonly completed: number
  readonly failed: number
  readonly failedAttempts: number
}

export interface WorkWorker {
  readonly kind: JobKind
  readonly name: string
  readonly id: string
  readonly process: string
  /** Absent if it is known only by its leases, because it has stopped its heartbeats. */
  readonly announced?:
    | {
        readonly machine: string
        readonly release?: string | undefined
        readonly concurrency: number
        readonly startedAtMs: number
      }
    | undefined
  readonly inFlight: number
  /** The first 20. */
  readonly jobIds: readonly string[]
}
