/**
 * JobStore keeps jobs and workflow runs by name and id, and leases them to workers. Each has a journal: a list of entries
 * that only grows, for errors, logs, results of steps and signals.
 *
 * Guaranteed: each call is atomic and linearizable for the jobs that it names; a job has at most one lease at a time; a
 * write under a lease that has been given away changes nothing. A job that has ended is absent once its retention is over.
 * Not guaranteed: anything across two names, which may live on different servers.
 *
 * Inputs, results, progress, `meta` and entries are opaque text without NUL. Times are the store's wall clock. Ids and
 * groups compare by their UTF-8 bytes. The feature checks arguments and batches calls; a driver does neither. Errors are as
 * in `QueueStore`.
 */

import type { HoldsValues } from '../data/stored-values.ts'
import type { DatabaseStore } from '../database-store.ts'
import type { TransactionPart } from '../transaction.ts'
import type { JobAdmin } from './job-admin.ts'
import type { Exchange, ExchangeResult, LeaseTerms, WriteResult } from './job-exchange.ts'
import type { JobSearch } from './job-search.ts'
import type { JobTags, JournalEntry, StoredJob, StoredStatus } from './stored-job.ts'

export interface JobStore extends HoldsValues {
  /** The longest poll interval that keeps latency low. It is short while `watch` cannot deliver notifications. */
  readonly pollMs: number

  /** Registers a name. Call it before any other method, unless `names` has the name. @returns the kind that the name was first declared with. */
  declare(name: string, kind: JobKind): Promise<JobKind>
  /** Lists the declared names. It creates nothing, even in a store that has never had a job. */
  names(): Promise<readonly JobName[]>
  /** While a name is paused, `take` leases nothing. `false` also ends a timed pause. */
  pause(name: string, isPaused: boolean): Promise<void>
  /**
   * Pauses a name until at least `forMs` from now, independently of `pause`. Meanwhile, an exchange that would have leased or
   * surveyed jobs has a `nextInMs` no later than the end.
   */
  pauseFor?(name: string, forMs: number): Promise<void>

  /** Stores 1 to 1_000 jobs, in order. No two have the same id, debounce key or unique key. */
  add(name: string, jobs: readonly NewJob[]): Promise<readonly AddResult[]>
  /** The same object as the driver's port `database`, if the jobs are in that database. */
  readonly database?: DatabaseStore
  /** Set by the node, not the driver: `holdfast move` has brought the jobs here. */
  readonly wasMoved?: boolean
  /**
   * `add` within a transaction on `database`, of a job without `entry` or parent.
   * @param waitFor may get a promise that never rejects. Once it has settled, the commit wakes workers even if this process stops.
   * @param onWritten is told where the job was written, so that the caller can refuse another database.
   */
  readonly addIn?: (
    name: string,
    job: NewJob,
    waitFor?: (wakeUp: Promise<void>) => void,
    onWritten?: (write: JoinedWrite) => void,
  ) => TransactionPart<AddResult>
  /** The location of `database`, if the store has read it along with a declaration. */
  lastLocation?(): string | undefined
  /** Sends the notification `ready`, for stores whose `addIn` cannot send it on commit. */
  notify?(name: string): void

  /** Changes jobs, and leases others, in one round trip. */
  exchange(name: string, exchange: Exchange): Promise<ExchangeResult>
  /** `add` and `exchange` for many names in one round trip. Absent if names do not share a server. */
  readonly batch?: JobBatchStore | undefined

  /** @param ids 1 to 1_000. @returns those that exist, in any order. */
  get(
    name: string,
    ids: readonly string[],
    includesExpired?: boolean,
  ): Promise<readonly StoredJob[]>
  /** Entries in the order in which they were appended, without the first `after`. `limit` is 1 to 1_000. */
  journal(name: string, id: string, after: number, limit: number): Promise<readonly JournalEntry[]>
  /**
   * Reads the job's output: a second append-only list, which is deleted with the job. It does not count in `entries`, and
   * neither `clears` nor `retry` empties it. The arguments are those of `journal`. A store without this method keeps neither
   * output nor tags.
   */
  output?(name: string, id: string, after: number, limit: number): Promise<readonly string[]>
  /** Reads one page of the jobs of a name. */
  list(name: string, page: JobPage): Promise<JobListing>
  /** Counts the jobs of a name by status. */
  counts(name: string): Promise<JobCounts>
  readonly search?: JobSearch | undefined
  readonly admin?: JobAdmin | undefined

  /**
   * Calls `wake` after a change by any process. Notifications can be lost, late or spurious. The subscription does not keep
   * the process alive.
   * @returns a function that unsubscribes.
   */
  watch(name: string, hint: JobHint, wake: () => void): () => void
}

/**
 * Calls that serve many names in one round trip. Their items fail independently: unless `waitsForLocks` is set, a call does
 * not wait for a row that another transaction holds, and reports the item as `locked`.
 *
 * A call that throws has applied nothing, unless the outcome is `unknown`. After `invalid-argument`, the caller splits the
 * batch until it has isolated the cause. A driver retries deadlocks itself.
 */
export interface JobBatchStore {
  /** The server runs one call at a time, so a second call in flight would only make both batches smaller. */
  readonly isSerial?: boolean | undefined
  /** 1 to 1_000 jobs, in order. No two of one name have the same id, debounce key or unique key. */
  add(
    jobs: readonly NamedJob[],
    options?: BatchOptions,
  ): Promise<readonly (AddResult | Locked | Error)[]>
  /**
   * An eager start: `add` of one job, and a take of it in the same transaction. The job is leased only if it is due, its name is
   * not paused and no other job of that name is waiting. A store may always leave it waiting instead.
   */
  addAndTake?(job: NamedJob, terms: LeaseTerms): Promise<AddResult | Locked | Error>
  /** No name appears twice. An `Error` stands for one name whose part failed while the others were applied. */
  exchange(
    requests: readonly NamedExchange[],
    options?: BatchOptions,
  ): Promise<readonly (BatchExchangeResult | Error)[]>
}

export interface BatchOptions {
  /** Waits in the server's lock queue for about a second before reporting an item as `locked`. */
  readonly waitsForLocks?: boolean | undefined
  /** The call has only renewals, and must not wait behind other calls. */
  readonly isHeartbeat?: boolean | undefined
}

export interface NamedJob {
  readonly name: string
  readonly job: NewJob
}

export interface NamedExchange {
  readonly name: string
  readonly exchange: Exchange
}

/** Nothing of this item was applied. If a write is locked, so are the later writes of that job in the call. */
export interface Locked {
  readonly outcome: 'locked'
}

export interface BatchExchangeResult extends Omit<ExchangeResult, 'written'> {
  readonly written: readonly (WriteResult | Locked)[]
}

export type JobKind = 'job' | 'workflow'

export interface JobName {
  readonly name: string
  readonly kind: JobKind
  readonly isPaused: boolean
  /** When the pause ends, if it ends by itself. */
  readonly pausedUntilMs?: number
}

/** The reserved name whose jobs are the keys of `flow.exclusive`. */
export const exclusiveKeysName = 'holdfast:exclusive'

/** The names of the user's jobs and workflows. */
export const listUserNames = async (store: JobStore): Promise<JobName[]> =>
  (await store.names()).filter(({ name }) => name !== exclusiveKeysName)

/**
 * The kinds of notification. Taking a job need not send any.
 * - `ready`: a job was added or became `waiting` or `delayed`, or the name was resumed.
 * - `interrupted`: a write without a lease was applied to a leased job.
 * - `changed`: a write set the status or the progress, appended output, or moved the job other than by `renew`.
 */
export type JobHint = 'ready' | 'interrupted' | 'changed'

export interface NewJob {
  /** 1 to 200 characters. */
  readonly id: string
  readonly input: string
  /** Small, and stored in the clear: version, trace context, parent. */
  readonly meta: string
  /** Up to 200 characters. The empty group is that of jobs without one. */
  readonly group: string
  /** 0 to 1_000. Within a group, higher is leased first, and then the one that was added first. */
  readonly priority: number
  readonly delayMs: number
  /** Takes the place of `delayMs`, which is then the client's estimate. A time that has passed means now. Not together with `debounce`. */
  readonly dueAtMs?: number | undefined
  /** A job with a parent enters the state `reporting` when it ends. */
  readonly hasParent: boolean
  /**
   * If a job that was added with this key is still in its first delay, that job gets this `input` and `meta`, and is due after
   * `delayMs`, but no later than `delayMaxMs` after it was added. This is checked before the id. `delayMs` must be above 0.
   */
  readonly debounce?: { readonly key: string; readonly delayMaxMs: number } | undefined
  /**
   * If the last job that was added with this key has not ended, and with `started` was never leased, nothing changes and the result
   * is `joined`. This is checked before the id. In `addIn` with `started`, the joined job is not leased until the transaction
   * ends. Not together with `debounce`.
   */
  readonly unique?: { readonly key: string; readonly until: 'started' | 'ended' } | undefined
  /** The first entry of its journal. Not together with `debounce` or `unique`. */
  readonly entry?: JournalEntry | undefined
  /** Absent rather than empty. A job that `debounce` replaces gets these in place of its own. */
  readonly tags?: JobTags | undefined
}

export type AddResult =
  /** `taken` is set if `addAndTake` has leased the job. */
  | { readonly outcome: 'added'; readonly taken?: StoredJob }
  | { readonly outcome: 'debounced' | 'joined'; readonly id: string }
  /** The id is taken, and nothing has changed. */
  | { readonly outcome: 'exists'; readonly input: string; readonly meta: string }

/** A place in the order of `changedAtMs`, then id. */
export interface JobPosition {
  readonly changedAtMs: number
  readonly id: string
}

export interface JobPage {
  readonly status: StoredStatus
  readonly group?: string | undefined
  /** Only jobs that have all of these, at least one. They are found through an index, not by reading the name's other jobs. */
  readonly tags?: JobTags | undefined
  /** Also jobs that `JobAdmin.keepExpired` has kept. Not together with `tags`. */
  readonly includesExpired?: boolean | undefined
  /** Bounds of `changedAtMs`, both included. */
  readonly fromMs: number
  readonly toMs: number
  readonly isNewestFirst: boolean
  readonly after?: JobPosition | undefined
  /** 1 to 1_000. */
  readonly limit: number
}

export interface JobListing {
  /** May be fewer than `limit`, or none, although more follow. */
  readonly jobs: readonly StoredJob[]
  /** Where the next page begins. Absent at the end. */
  readonly next?: JobPosition | undefined
}

export interface JobCounts {
  /** Jobs whose retention is over may count until a worker has deleted them. */
  readonly statuses: Readonly<Partial<Record<StoredStatus, number>>>
  /** The number of jobs that need a worker now: `waiting`, or `delayed` or `running` and past `dueAtMs`. */
  readonly ready: number
  /** How long the oldest ready job has waited, or 0 if there is none. */
  readonly oldestMs: number
  /** Leases that have not expired. */
  readonly leased: number
  readonly isPaused: boolean
  /** When the pause ends, if it ends by itself. */
  readonly pausedUntilMs?: number
}

/** What `addIn` has written. */
export interface JoinedWrite {
  /** As the server describes the database of the transaction. */
  readonly location: string
  /** Deletes the job in the same transaction, if it was new. */
  undo(): TransactionPart<void>
}
