/**
 * The jobs of one name, as `holdfast move` copies them. The first page has only the `name`. A job comes before its entries and its
 * output, which come in order, perhaps on later pages, and have its `expiresAtMs`. Expired jobs and the state of rate limits are left out.
 */
import type { JobKind } from '../jobs/job-store.ts'
import type { StoredJob } from '../jobs/stored-job.ts'
import type { TransferItem } from './collection.ts'

export type JobItem = NameItem | StoredJobItem | EntryItem | OutputItem

export interface NameItem extends TransferItem {
  readonly type: 'name'
  readonly kind: JobKind
  readonly isPaused: boolean
  readonly local: {
    /** No job of this name has a higher `sequence`. */
    readonly sequenceMax: number
    /** The end of a timed pause, which can pass during the move. */
    readonly pausedUntilMs?: number | undefined
  }
}

/** `expiresAtMs` is the `dueAtMs` of a job in the state `ended`. */
export interface StoredJobItem extends TransferItem, Omit<StoredJob, 'readyAtMs'> {
  readonly type: 'job'
  readonly isPinned: boolean
  readonly hasParent: boolean
  /** Only in the state `reporting`: how long it is kept afterwards. */
  readonly retainMs?: number | undefined
  /** Only in the state `delayed`, if a repeat can still replace its input. */
  readonly debounce?: { readonly key: string; readonly latestAtMs: number } | undefined
  /** If it is the last job that was added with this key. */
  readonly uniqueKey?: string | undefined
  /** 0 or more, and unique in the name. Within a group and priority, lower is leased first. Jobs that are added after the move come last. */
  readonly local: { readonly sequence: number }
}

interface PartOfJob extends TransferItem {
  readonly id: string
  /** From 1. */
  readonly position: number
  readonly value: string
}

export interface EntryItem extends PartOfJob {
  readonly type: 'entry'
  readonly key?: string | undefined
}

export interface OutputItem extends PartOfJob {
  readonly type: 'output'
}
