/**
 * The internal interfaces on which jobs and workflows are built. `JobClient` accesses the stored jobs of one name, and a
 * `Claim` is one job that a worker has leased.
 */

import type { Outcome } from '../../../core/errors/errors.ts'
import type { JobWrite, WriteResult } from '../../../core/ports/jobs/job-exchange.ts'
import type { AddResult, JobKind, JobStore, NewJob } from '../../../core/ports/jobs/job-store.ts'
import type {
  EndStatus,
  JournalEntry,
  StoredJob,
  StoredStatus,
} from '../../../core/ports/jobs/stored-job.ts'
import type { HoldfastNode, Waiting } from '../../../core/ports/node.ts'
import type { PendingWrites } from '../../../core/primitives/calls/pending-writes.ts'
import type { Limit, LimiterInternals } from '../../../core/resilience/limiter/limits.ts'
import type { Rate } from '../../../core/resilience/limiter/rate.ts'
import type { Subscribers } from '../../../core/runtime/notifier.ts'
import type { HistoryRecorder } from './history/recorder.ts'
import type { HistoryOptions, HistoryPoint } from './history/types.ts'
import type { ParentNotifier } from './parent-notifier.ts'
import type { Retention } from './retention.ts'
import type {
  Begun,
  JobBeginOptions,
  JobEnd,
  JobStats,
  JobSummary,
  JobUpdate,
  Listed,
  LiveWorker,
  PagedListOptions,
  SharedOptions,
} from './types.ts'
import type { JobMeta, JobParent, JobValues, StoredEnd } from './values.ts'
import type { JobSnapshot, StatusPoller } from './waiting/status-types.ts'

export interface JobClientOptions extends SharedOptions {
  readonly node: HoldfastNode
  readonly name: string
  readonly kind: JobKind
  /** Set to `false` to leave the counts of this name out of the metrics, because this process does not define it. */
  readonly isPublished?: boolean
  readonly upgradeInput?: Target['upgrade']
}

/** Internal settings that are stored with a new job, in addition to the user's options. */
export interface BeginExtras {
  readonly version?: number | undefined
  readonly parent?: JobParent | undefined
  /** The timeout of a whole workflow run. */
  readonly timeoutMs?: number | undefined
  readonly forkOf?: string | undefined
  /** A fork keeps the rules of an original that release 0.5 or earlier began. */
  readonly hasOldRules?: boolean | undefined
  /** The first entry of the journal, from `values.encodeEntry`. It is dropped if the id exists. */
  readonly entry?: ((id: string) => JournalEntry) | undefined
}

export interface JobClient {
  readonly options: JobClientOptions
  /** Names the definition in messages, for example `job "export"`. */
  readonly subject: string
  readonly values: JobValues
  /** Tracks and orders the user's calls. The methods of this client do neither. */
  readonly writes: PendingWrites
  /** Opens the port and declares the name. */
  open(): Promise<JobStore>
  readonly internals: {
    readonly poller: StatusPoller
    /** Notifications of changes made in this process. They reach its workers sooner than the store's do. */
    readonly localNotifications: Subscribers<'added' | 'ready' | 'interrupted'>
    readonly notifyParent: ParentNotifier
    readonly retention: Retention
    readonly recorder: HistoryRecorder
    /**
     * Counts an end that this process has stored, and applies the retention limits.
     * @param keptForMs `retainedMax` must not delete the job for this long.
     */
    onEnded(id: string, end: { status: EndStatus; inMs: number }, keptForMs?: number): void
    /** Set by `recordSkippedJob`, and announced by the workers of this process. */
    lastSkipped?: SkippedJob
    /** Aborts when the feature has stopped. */
    readonly closed: AbortSignal
    storeIfOpen(): JobStore | undefined
  }

  /**
   * Stores a job. Calls in the same tick share a round trip.
   * @throws {KeyReusedError} the id exists with another input.
   */
  add(job: NewJob): Promise<Begun>
  /**
   * Converts the store's result for a job that was added without `add`, and counts it.
   * @throws as `add` does.
   */
  handleAddResult(job: NewJob, added: AddResult): Begun
  /**
   * Records that the job was begun in a transaction, so that `wait` and `watch` tolerate its absence for a while.
   * @param debounceKey only of a job that goes through the outbox.
   */
  expectCommit(id: string, debounceKey?: string): void
  /** Changes a job without holding its lease. Calls in the same tick share a round trip, and are not retried. */
  write(write: JobWrite): Promise<WriteResult>
  /** Cancels the job if it has one of these statuses, and notifies its parent. */
  cancel(id: string, from: readonly StoredStatus[]): Promise<WriteResult>
  /**
   * Deletes a job that has ended.
   * @returns `false` if it is unknown or has not ended.
   */
  discard(id: string): Promise<boolean>

  /** Like `write`, it waits for a job that is still in the outbox. */
  get(id: string): Promise<StoredJob | undefined>
  /** Reads only the store, so it does not depend on the outbox's database. */
  getStored(id: string): Promise<StoredJob | undefined>
  /** Reads the whole journal except its first `after` entries. Decode them with `values.decodeEntry`. */
  journal(id: string, after?: number): Promise<readonly JournalEntry[]>
  /** The next page of the job's output, which is empty at its end. */
  output(id: string, after: number): Promise<readonly string[]>
  toSummary(job: StoredJob): JobSummary<unknown, unknown, StoredStatus>
  list(
    options?: PagedListOptions<StoredStatus>,
  ): AsyncIterable<Listed<JobSummary<unknown, unknown, StoredStatus>>>
  count(filter?: PagedListOptions<StoredStatus>): Promise<number>
  stats(): Promise<JobStats<StoredStatus>>
  history(options?: HistoryOptions): Promise<HistoryPoint[]>
  workers(): Promise<LiveWorker[]>
  pause(isPaused: boolean): Promise<void>

  /** @throws {InvalidArgumentError} there is no such job. */
  wait(id: string, options?: Waiting): Promise<JobEnd<unknown>>
  /** `add` and `wait`. An error of the wait has the outcome `unknown`, because the job is stored. */
  run(job: NewJob, options?: Waiting, onStored?: (id: string) => void): Promise<JobEnd<unknown>>
  watch(id: string, options?: Waiting): AsyncIterable<JobUpdate<unknown, StoredStatus>>
  /** Yields whenever the job may have changed, and last when it has ended. It throws as `watch` does. */
  changes(id: string, options?: Waiting): AsyncIterable<JobSnapshot>

  /** Rejects pending waits. Call it when the feature stops, after its workers have stopped. */
  close(reason: Error, drainMs?: number): Promise<void>
}

/** The part of a write that the holder of a lease chooses. */
export type ClaimWrite = Pick<
  JobWrite,
  | 'seen'
  | 'clears'
  | 'keepsLater'
  | 'entries'
  | 'padding'
  | 'output'
  | 'tags'
  | 'progress'
  | 'attempt'
  | 'status'
>

export interface ClaimWriteResult {
  /** `behind` means that the journal's length differs from `seen`. Nothing has changed, and the lease is still held. */
  readonly outcome: 'applied' | 'behind'
  /** The length of the journal. Entries of other processes can lie before and after those of this write. */
  readonly entries: number
}

/**
 * A leased job, as the code that executes it sees it. The worker renews the lease automatically.
 *
 * Writes are applied in call order, and are retried until the store responds. If the server refuses a value, the write changes
 * nothing and rejects with `invalid-argument`. Any other rejection is `stopReason`, after which this worker must leave the job
 * alone.
 */
export interface Claim {
  readonly job: StoredJob
  readonly meta: JobMeta
  /** The job's own limit, or else that of its worker. */
  readonly attemptsMax: number | undefined
  /** Why the work must stop: the lease was lost, the job was cancelled, or the drain time of a shutdown is over. */
  readonly stopReason: Error | undefined
  /** Aborts with `stopReason`. It is created on first use. */
  readonly signal: AbortSignal
  /** Whether the lease was released, completed or lost, so that no write can succeed. */
  readonly hasLeaseEnded: boolean
  /** The process is shutting down: release the job at the next opportunity. */
  readonly isDraining: boolean
  /** The last length that the store reported. It also grows when another process appends. */
  readonly journalLength: number
  /**
   * Whether the work may continue. It checks the clock, because the lease's expiry timer may not have fired yet after a pause
   * of the process.
   */
  isHeld(): boolean
  /** Sets the only listener for changes of `stopReason`, `isDraining` and `journalLength`. */
  onChange(listener: (() => void) | undefined): void

  write(write: ClaimWrite): Promise<ClaimWriteResult>
  /**
   * Ends the lease, and makes the job due after `inMs`. With `neverMs`, only a write wakes it.
   * @param requeue moves it behind the other jobs of its group and priority.
   */
  release(inMs: number, write?: ClaimWrite, requeue?: boolean): Promise<ClaimWriteResult>
  /** Gives back a part of a quota. It returns `undefined` if the attempt has not taken that quota. */
  readonly refundQuota?:
    | ((limiter: LimiterInternals, key: string, cost: number) => Promise<void> | undefined)
    | undefined
  /** Lowers `job.attempt` by one. The caller writes the new count. */
  refundAttempt(): void
  /** Releases the job without counting an attempt, or a start against a rate limit. */
  releaseUnstarted(inMs: number, requeue?: boolean): Promise<void>
  /**
   * Stores the job's final status and result, and notifies its parent.
   * @param end from `values.encodeEnd`.
   */
  end(end: StoredEnd, write?: ClaimWrite, retainMinMs?: number): Promise<ClaimWriteResult>
}

/** Stored format. It lets a process without the definition, such as a console, begin a job that this worker can run. */
export interface AnnouncedDefinition {
  readonly versions: readonly {
    readonly version: number
    readonly timeoutMs?: number | undefined
  }[]
  readonly retainMs?: number | undefined
  readonly retainFailedMs?: number | undefined
  readonly limits?: SharedLimits | undefined
}

export interface SharedLimits {
  readonly permits?: number | undefined
  readonly rate?: Rate | undefined
  readonly groups?: SharedLimits | undefined
}

/** Stored format. The groups of a worker whose next job waits for one limiter. */
export interface QuotaWait {
  readonly limiter: string
  readonly groupCount: number
  /** The first few. */
  readonly groups: readonly string[]
}

/** If `finalOutcome` is set, a retry would not help, and the job fails with that outcome. */
export interface Failure {
  readonly error: unknown
  readonly finalOutcome?: Outcome | undefined
}

export interface JobQuotas {
  readonly limits: readonly Limit[]
  /** Why they could not be read. The attempt then fails without calling the handler. */
  readonly failure?: Failure
}

/** Stored format. The latest job that this process left to others, because it lacks the job's version or cannot decode it. */
export interface SkippedJob {
  readonly id: string
  readonly atMs: number
  /** When the process began to skip jobs. */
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
   * Executes one job, and ends or releases it. The slot is free as soon as `end` or `release` is called, unless the outcome is
   * `behind`. If this throws, the worker reports the error and releases the job with a delay.
   */
  work(claim: Claim, failure?: Failure): Promise<void>
  /** What the job must take before `work`. It never fails. */
  readonly quotasOf?: ((claim: Claim) => JobQuotas | Promise<JobQuotas>) | undefined
  /** The last attempt counts only once the worker has confirmed that it starts. */
  readonly attemptsMax?: number | undefined
  /** Replaces `attemptsMax` for the child of a workflow. */
  readonly childAttemptsMax?: number | undefined
  /** The number of the last attempt that is known to have failed, or 0. */
  lastFailedAttempt?(job: StoredJob): Promise<number>
  /**
   * Runs before `work` if the job may have run before, and may end the job.
   * @returns how long to isolate the job if it is suspected of crashing its workers (see `crash-isolation.ts`), and otherwise
   * 0.
   */
  beforeRetry(claim: Claim): number | Promise<number>
  /** `open` runs before the first job is taken, and `close` after the last has been released. */
  readonly open?: (() => Promise<void>) | undefined
  close?(): Promise<void>
}

/** A job or workflow definition, as `flow.run` and `schedules` use it. Look it up with `getTarget`. */
export interface Target {
  readonly client: JobClient
  readonly version: number
  /** Validates the input, and prepares it as `begin` does. */
  prepare(input: unknown, options: JobBeginOptions, extras?: BeginExtras): NewJob | Promise<NewJob>
  /** As the public `cancel`. */
  cancel(id: string): Promise<boolean>
  /** Only workflows receive signals. */
  readonly receiver?: {
    /** @throws {InvalidArgumentError} no run can have this id, or get a signal of this name. */
    requireAddress(id: string, name: string): void
    /** As the public `signal`. */
    signal(id: string, name: string, payload: unknown, options: { id: string }): Promise<void>
  }
  /**
   * For jobs only: converts a stored input from `version` to the current version.
   * @throws {SchemaMismatchError} the definition has no such upgrade.
   */
  upgrade?(input: unknown, version: number): unknown
}
