/**
 * The optional part of a `JobStore` that counts the jobs of a filter, and sorts them by creation. No index has that order, because
 * it would slow every job, so the cost of a call grows with the jobs in its range.
 *
 * A job that matches during the whole call is seen exactly once, even if its status changes. Expired jobs never match.
 */
import type { JobTags, StoredStatus } from './stored-job.ts'

export interface JobSearch {
  /** Counts the jobs of a name that match. */
  count(name: string, filter: StoredJobFilter): Promise<number>
  /** Returns fewer than `limit` only if no more match. */
  byCreation(name: string, page: CreationPage): Promise<readonly CreationPosition[]>
}

export interface StoredJobFilter {
  /** At least one, and none twice. */
  readonly statuses: readonly StoredStatus[]
  readonly group?: string | undefined
  /** Only jobs that have all of these, at least one. */
  readonly tags?: JobTags | undefined
  /** Bounds of `changedAtMs`, both included. */
  readonly fromMs: number
  readonly toMs: number
}

/** A place in the order of `createdAtMs`, then id. */
export interface CreationPosition {
  readonly createdAtMs: number
  readonly id: string
}

export interface CreationPage extends StoredJobFilter {
  readonly isNewestFirst: boolean
  /** Where the page begins, included. */
  readonly start?: CreationPosition | undefined
  /** 1 to 100_000. */
  readonly limit: number
}
