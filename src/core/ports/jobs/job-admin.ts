/**
 * The optional part of a `JobStore`: the registry of live workers, retention and history. A store without it also ignores
 * `unique`, `dueAtMs`, `includesExpired` and the move `reschedule`.
 */
import type { HistoryBucket, HistoryRange } from './job-history.ts'
import type { EndStatus } from './stored-job.ts'

export interface JobAdmin {
  /**
   * Stores a text of up to 200_000 characters under `id` for `ttlMs`, in place of an earlier one. 0 deletes it. It belongs to the
   * namespace, not to a name. Expired ones are deleted in passing.
   */
  announce(id: string, value: string, ttlMs: number): Promise<void>
  /** Returns the announcements that have not expired, in any order. */
  announcements(): Promise<readonly Announcement[]>
  /** Up to 10_000 jobs whose lease has not expired, in any order. The cost does not grow with the number of other jobs. */
  leases(name: string, withProgress: boolean): Promise<readonly JobLease[]>

  /**
   * Ends the retention of up to `maintenanceBatchMax` jobs of this status that are not among the newest `keep`, by `changedAtMs` and id.
   * It leaves those that are `reporting`, or whose row another transaction holds. @returns whether more may be left.
   */
  trim(name: string, status: EndStatus, keep: number): Promise<boolean>
  /**
   * For the next `2 * deletionDelayMs`, maintenance deletes a job of this name only `deletionDelayMs` after its retention is over. Meanwhile
   * the job is absent for every call except a read with `includesExpired`, and it does not show in `counts` once maintenance has run.
   */
  keepExpired(name: string): Promise<void>

  /**
   * Adds the counts of different buckets to the stored ones, wholly or not at all, and keeps the greater `waitMaxMs`. It is not
   * idempotent. Concurrent calls do not deadlock. Buckets that are older than `bucketKeptMs` are deleted in passing.
   */
  addHistory(buckets: readonly HistoryBucket[]): Promise<void>
  /** The stored buckets, in any order. */
  history(range: HistoryRange): Promise<readonly HistoryBucket[]>
}

/** Must agree with the released SQL of Postgres, MariaDB and MySQL. */
export const deletionDelayMs = 60_000

export interface Announcement {
  readonly value: string
  /** The time since the announcement was last stored. */
  readonly ageMs: number
}

export interface JobLease {
  readonly id: string
  readonly lease: string
  readonly attempt: number
  readonly progress?: string | undefined
}
