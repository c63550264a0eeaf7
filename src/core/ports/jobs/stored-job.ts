/**
 * A job as a `JobStore` keeps it.
 */

/**
 * What the store does with a job, and what `dueAtMs` means.
 *
 * | state | | `dueAtMs` |
 * | --- | --- | --- |
 * | `delayed` | becomes `waiting` when it is due | when; `neverMs` for a job that only a write wakes |
 * | `waiting` | can be leased | since when |
 * | `running` | is leased | when the lease expires and the job becomes `waiting` |
 * | `reporting` | has ended, and its parent may not know | when a worker is asked to notify the parent |
 * | `ended` | | when it is deleted |
 */
export type JobState = 'delayed' | 'waiting' | 'running' | 'reporting' | 'ended'

/** Must agree with the released SQL of Postgres, MariaDB and MySQL. */
export const neverMs = 9_000_000_000_000_000

export type EndStatus = 'completed' | 'failed' | 'cancelled'
/** Must agree with the released SQL of Postgres, MariaDB and MySQL. */
export const endStatuses: readonly EndStatus[] = ['completed', 'failed', 'cancelled']

/**
 * What users see, and what `list` and `counts` go by. It follows the state until the job ends, unless it is pinned: a
 * workflow that sleeps is `delayed` for the store and `running` for its users.
 */
export type StoredStatus = 'delayed' | 'waiting' | 'running' | 'compensating' | 'parked' | EndStatus

export const hasEnded = (status: StoredStatus): status is EndStatus =>
  status === 'completed' || status === 'failed' || status === 'cancelled'

export interface JournalEntry {
  readonly value: string
  /** Unique within the journal, 1 to 400 characters. */
  readonly key?: string | undefined
}

/** Up to 8 pairs, stored in the clear. A name has 1 to 50 characters and a value 1 to 200, without NUL. They compare by their bytes. */
export type JobTags = Readonly<Record<string, string>>

export interface StoredJob {
  readonly id: string
  readonly state: JobState
  readonly status: StoredStatus
  readonly input: string
  readonly meta: string
  readonly group: string
  readonly priority: number
  /** Absent if it has none. */
  readonly tags?: JobTags | undefined
  /**
   * Grows by one with each lease, up to the take's `countedAttemptsMax`. A write may set any signed 32-bit integer. Workers
   * refund attempts, as after `runLater`, so 1 does not imply that this is the first lease.
   */
  readonly attempt: number
  /** While it is `running`. */
  readonly lease: string | undefined
  /** The last `receipt` of a write. When maintenance ends a lease that has expired, it stores that lease here instead. */
  readonly receipt?: string | undefined
  /** The length of its journal. */
  readonly entries: number
  readonly progress: string | undefined
  readonly result: string | undefined
  readonly createdAtMs: number
  /** When it was first leased. */
  readonly startedAtMs: number | undefined
  /** When it got its status. */
  readonly changedAtMs: number
  /** Depends on the `JobState`. For a leased job it is the lease's expiry, and `readyAtMs` is when the job became due. */
  readonly dueAtMs: number
  /**
   * Set only on a job that this call has leased: its `dueAtMs` before the lease. A `delayed` job keeps that time when it
   * becomes `waiting`.
   */
  readonly readyAtMs?: number | undefined
}
