/**
 * What the console shows of a workflow run beyond what all kinds of work have.
 */
import type { JobKind } from '../../../../core/ports/jobs/job-store.ts'

/** What a run that has not ended is doing. It is never user data. */
export interface RunActivity {
  /** Such as `running`, `sleeping`, `retrying`, `waiting-for-a-signal` or `waiting-for-a-worker`. */
  readonly status: string
  /** `type` and `label` are as in `WorkStep`. They are absent if the run has no stored current call. */
  readonly type?: string | undefined
  readonly label?: string | undefined
  /** That call has ended, and the next is not stored yet. */
  readonly isAfter?: boolean | undefined
  readonly sinceMs?: number | undefined
  /** When the delay, timer, timeout or backoff ends. */
  readonly dueAtMs?: number | undefined
  /** The child. */
  readonly link?: { readonly kind: JobKind; readonly name: string; readonly id: string } | undefined
  /** Further calls are open. */
  readonly hasOthers?: boolean | undefined
}

/** Why the deployed function does not fit the history of a parked run. */
export interface RunDifference {
  readonly expected: string
  readonly got: string
  readonly remedy: string
}

export interface RunStreams<Value> {
  /** The total number of values in the run's streams. */
  readonly count: number
  /** The last ones, oldest first. */
  readonly items: readonly StreamValue<Value>[]
}

export interface StreamValue<Value> {
  readonly stream: string
  /** The step and attempt that emitted it. */
  readonly origin?: string | undefined
  readonly value: Value
}

/** A call as `fork` names it. */
export interface ForkPoint {
  readonly before: string
  readonly number: number
}
