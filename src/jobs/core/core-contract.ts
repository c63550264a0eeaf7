/**
 * What jobs and workflows are built on: `JobCore` for the stored jobs of one name, and `Claim` for one that a worker holds.
 */
import type { JobWrite, WriteResult } from '../../ports/jobs/job-exchange.ts'
import type { AddResult, JobKind, JobStore, NewJob } from '../../ports/jobs/job-store.ts'
import type { JournalEntry, StoredJob, StoredStatus } from '../../ports/jobs/stored-job.ts'
import type { HoldfastNode, Waiting } from '../../ports/node.ts'
import type { Subscribers } from '../../runtime/notifier.ts'
import type {
  Begun,
  JobBeginOptions,
  JobEnd,
  JobStats,
  JobSummary,
  JobUpdate,
  Listed,
  ListOptions,
  LiveWorker,
  SharedOptions,
} from './contract.ts'
import type { HistoryOptions, HistoryPoint } from './history/contract.ts'
import type { HistoryRecorder } from './history/recorder.ts'
import type { Report } from './parents.ts'
import type { Retention } from './retention.ts'
import type { JobMeta, JobParent, JobValues, StoredEnd } from './values.ts'
import type { Seen, Waiters } from './waiting/waiters.ts'

export interface CoreOptions extends SharedOptions {
  readonly node: HoldfastNode
  readonly name: string
  readonly kind: JobKind
  /** `false`: it offers no counts to metrics, because this process does not define the name. */
  readonly isPublished?: boolean
}

/** What a feature adds to the options of a user's `begin`. */
export interface BeginExtras {
  readonly version?: number | undefined
  readonly parent?: JobParent | undefined
  /** Of a run. */
  readonly timeoutMs?: number | undefined
  readonly forkOf?: string | undefined
  /** The first entry of the journal, from `values.entry`. It is dropped if the id exists. */
  readonly entry?: ((id: string) => JournalEntry) | undefined
}

export interface JobCore {
  readonly options: CoreOptions
  /** `job "export"` */
  readonly subject: string
  readonly values: JobValues
  /** Opens the port and declares the name. */
  open(): Promise<JobStore>
  readonly internals: {
    readonly waiters: Waiters
    /** Hints from this process, which reach its workers sooner than those of the store. */
    readonly localHints: Subscribers<'ready' | 'interrupted'>
    readonly report: Report
    readonly retention: Retention
    readonly recorder: HistoryRecorder
    /** Set by `notePassedOn`, and announced by the workers of this process. */
    passedOn?: PassedOn
    /** Aborts when the feature has stopped. */
    readonly closed: AbortSignal
    current(): JobStore | undefined
  }

  /**
   * Checks the options and encodes the input, within the call.
   * @throws {InvalidArgumentError} an option is out of range, or the input cannot be stored.
   */
  prepare(input: unknown, options: JobBeginOptions, extras?: BeginExtras): NewJob
  /** Calls of one turn travel together. @throws {KeyReusedError} the id exists with another input. */
  add(job: NewJob): Promise<Begun>
  /** What the store's answer means for a job that was added in another way. @throws as `add` does. */
  begun(job: NewJob, added: AddResult): Begun
  /** The job was begun in a transaction: for a while, `wait` and `watch` do not take it for unknown. */
  expect(id: string): void
  /** A write without a lease. Calls of one turn travel together. It is not retried. */
  write(write: JobWrite): Promise<WriteResult>
  /** Ends a job that has one of these statuses as `cancelled`, and tells its parent. */
  cancel(id: string, from: readonly StoredStatus[]): Promise<WriteResult>
  /** Deletes one that has ended. @returns `false` if it is unknown or has not ended. */
  discard(id: string): Promise<boolean>

  get(id: string): Promise<StoredJob | undefined>
  /** Reads the journal to its end, without the first `after` entries. Decode them with `values.readEntry`. */
  journal(id: string, after?: number): Promise<readonly JournalEntry[]>
  /** The next page of the job's output, which is empty at its end. */
  output(id: string, after: number): Promise<readonly string[]>
  summaryOf(job: StoredJob): JobSummary<unknown, unknown, StoredStatus>
  list(
    options?: ListOptions<StoredStatus>,
  ): AsyncIterable<Listed<JobSummary<unknown, unknown, StoredStatus>>>
  stats(): Promise<JobStats<StoredStatus>>
  history(options?: HistoryOptions): Promise<HistoryPoint[]>
  workers(): Promise<LiveWorker[]>
  pause(isPaused: boolean): Promise<void>

  /** @throws {InvalidArgumentError} there is no such job. */
  wait(id: string, options?: Waiting): Promise<JobEnd<unknown>>
  /** `add` and `wait`. An error of the wait has the outcome `unknown`, because the job is stored. */
  run(job: NewJob, options?: Waiting): Promise<JobEnd<unknown>>
  watch(id: string, options?: Waiting): AsyncIterable<JobUpdate<unknown, StoredStatus>>
  /** Yields whenever the job may have changed, and last when it has ended. It throws as `watch` does. */
  changes(id: string, options?: Waiting): AsyncIterable<Seen>

  /** Ends waits. Call it when the feature's part stops, after its workers. */
  close(reason: Error): Promise<void>
}

/** The part of a write that the holder of a lease chooses. */
export type ClaimWrite = Pick<
  JobWrite,
  | 'seen'
  | 'clears'
  | 'keepsLater'
  | 'entries'
  | 'output'
  | 'tags'
  | 'progress'
  | 'attempt'
  | 'status'
>

export interface ClaimWriteResult {
  /** `behind`: `seen` did not hold. Nothing has changed, and the lease is still held. */
  readonly outcome: 'applied' | 'behind'
  /** The length of the journal. Entries of other processes can lie before and after those of this write. */
  readonly entries: number
}

/**
 * A job under lease. Heartbeats are automatic. Writes are applied in the order of the calls, and are retried until the store
 * answers. They reject with `invalid-argument` if the server refuses a value, which changes nothing. Otherwise they reject only
 * with `stopped`, and then this worker must leave the job alone.
 */
export interface Claim {
  readonly job: StoredJob
  readonly meta: JobMeta
  /** The job's own limit, or else that of its worker. */
  readonly attemptsMax: number | undefined
  /** Why the work must stop: the lease was lost, the job was cancelled, or the drain time of a shutdown is over. */
  readonly stopped: Error | undefined
  /** Aborts with `stopped`. It is created when it is first read. */
  readonly signal: AbortSignal
  /** The lease has ended, or the store has given it away: no write can succeed. */
  readonly isGone: boolean
  /** The process is shutting down: release the job at the next opportunity. */
  readonly isDraining: boolean
  /** The length of the journal as the store last told it. It grows when another process appends. */
  readonly entries: number
  /** `stopped === undefined`, by the clock: after a pause of the process, the timer that ends the lease may not have fired yet. */
  isHeld(): boolean
  /** Sets the one listener that is called when `stopped`, `isDraining` or `entries` changes. */
  onChange(listener: (() => void) | undefined): void

  write(write: ClaimWrite): Promise<ClaimWriteResult>
  /**
   * Gives the job back for `inMs`; `neverMs` means until a write wakes it.
   * @param requeue it goes behind the other jobs of its group and priority.
   */
  release(inMs: number, write?: ClaimWrite, requeue?: boolean): Promise<ClaimWriteResult>
  /** Lowers `job.attempt` by one. The caller writes the new count. */
  refundAttempt(): void
  /** Gives back a job that was not started. It costs no attempt, and does not count against a rate limit. */
  putBack(inMs: number, requeue?: boolean): Promise<void>
  /** Ends the job, and tells its parent. @param end from `values.end`. */
  end(end: StoredEnd, write?: ClaimWrite, retainMinMs?: number): Promise<ClaimWriteResult>
}

/** Stored. What a process without the definition, such as a console, needs to begin a job that this worker can run. */
export interface AnnouncedDefinition {
  readonly versions: readonly {
    readonly version: number
    readonly timeoutMs?: number | undefined
  }[]
  readonly retainMs?: number | undefined
  readonly retainFailedMs?: number | undefined
  readonly limits?: SharedLimits | undefined
}

export type SharedLimits = {
  readonly [Name in 'permits' | 'rate' | 'groups']?: SharedOptions[Name] | undefined
}

/** Stored. The latest job that a process left to others, because it lacks its version or cannot read it. */
export interface PassedOn {
  readonly id: string
  readonly atMs: number
  /** Since when it has been passing jobs on. */
  readonly sinceMs: number
  /** The version that it lacks, if that is the cause. */
  readonly version?: number | undefined
}

export interface WorkerOptions {
  /** A function, because a workflow can get further versions. */
  versions?(): AnnouncedDefinition['versions']
  readonly concurrency: number
  readonly ttlMs: number
  /**
   * Works on one job, and ends or releases it. Its slot is free from the call of `end` or `release`, unless that is `behind`.
   * If it throws, that is reported and the job is released with a delay.
   */
  work(claim: Claim): Promise<void>
  /** The last attempt counts only once the worker has confirmed that it starts. */
  readonly attemptsMax?: number | undefined
  /**
   * Runs before `work` if the job may have run before, and may end the job.
   * @returns if the job may be what crashes its workers: for how long no other such job starts in this process, unless it ends
   * sooner. Otherwise 0.
   */
  beforeRetry(claim: Claim): number | Promise<number>
  /** Runs before the first job is taken, and after the last has been given back. */
  readonly open?: (() => Promise<void>) | undefined
  close?(): Promise<void>
}

/** What `flow.run` and `schedules` need of a job or workflow. Look it up with `targetOf`. */
export interface Target {
  readonly core: JobCore
  /** Validates the input, and prepares it as `begin` does. */
  prepare(input: unknown, options: JobBeginOptions, extras?: BeginExtras): NewJob | Promise<NewJob>
  /** As the public `cancel`. */
  cancel(id: string): Promise<boolean>
  /** Of a workflow. */
  readonly receiver?: {
    /** @throws {InvalidArgumentError} no run can have this id, or get a signal of this name. */
    requireAddress(id: string, name: string): void
    /** As the public `signal`. */
    signal(id: string, name: string, payload: unknown, options: { id: string }): Promise<void>
  }
  /** Of a job: gives a stored input of that version in the present one. @throws {SchemaMismatchError} it has no such upgrade. */
  upgrade?(input: unknown, version: number): unknown
}
