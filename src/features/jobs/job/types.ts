/**
 * The public types of `job()`.
 */
import type { Refusal } from '../../../core/errors/errors.ts'
import type { Waiting } from '../../../core/ports/node.ts'
import type { Backoff } from '../../../core/resilience/backoff.ts'
import type { LimitEntry, Limiter } from '../../../core/resilience/limiter/types.ts'
import type { Schema, Versioned } from '../../../core/values/schema.ts'
import type { HistoryOptions, HistoryPoint } from '../core/history/types.ts'
import type { Beginning } from '../core/producer.ts'
import type {
  ByStatus,
  JobBeginOptions,
  JobChange,
  JobEnd,
  JobError,
  JobStats,
  JobStatus,
  JobSummary,
  JobTags,
  JobUpdate,
  Listed,
  ListOptions,
  LiveWorker,
  PagedListOptions,
  PauseOptions,
  SharedOptions,
  WatchAllOptions,
} from '../core/types.ts'
import type { JobWorker } from '../core/worker/worker.ts'

export interface JobOptions<Payload, Result = unknown, Input = Payload>
  extends SharedOptions,
    Versioned<Payload, Input> {
  /** Validates what the handler returns, and gives results their type. A mismatch fails the job without a retry. */
  readonly resultSchema?: Schema<Result>
  /**
   * The rate limits that each attempt takes before it starts, from all or from none: up to 20 entries as in `takeAll`. A job over
   * a quota stays `waiting`. The function must be synchronous, and may be called several times for one attempt. If it throws or
   * returns an invalid entry, the job fails.
   * @defaultValue none
   */
  readonly quotas?: (payload: Payload, context: QuotaContext) => readonly LimitEntry[]
}

export interface QuotaContext {
  readonly id: string
  /** The group that was passed to `begin`. Jobs without one get `(no group)`, so that this is always a valid key. */
  readonly group: string
  /** The option `tags` of `begin`, or `{}`. */
  readonly tags: JobTags
  /** The attempt that is about to start, from 1. */
  readonly attempt: number
}

/** What every event of a job has. */
export interface AttemptEvent<Input> {
  readonly id: string
  /** As it was passed to `begin`. It is `undefined` if it cannot be read. */
  readonly input: Input
  readonly group: string | undefined
  readonly tags: JobTags
  readonly attempt: number
  readonly attemptsMax: number
  readonly createdAtMs: number
}

export interface FailedAttemptEvent<Input> extends AttemptEvent<Input> {
  /** What the handler threw, or its refusal. After a crash it is a `LeaseLostError`. */
  readonly error: Error
}

/** All but `started` and `leaseLost` come after the store has recorded the fact. */
export interface JobEvents<Input, Result> {
  readonly started: AttemptEvent<Input>
  readonly completed: AttemptEvent<Input> & { readonly result: Result }
  /** Every attempt that fails, also the last. A crash is reported by the worker that takes the job over, without `retryMs`. */
  readonly attemptFailed: FailedAttemptEvent<Input> & { readonly retryMs?: number }
  /** The job has failed, and is not retried. `outcome` is that of the whole job, while `error` is only the last attempt's. */
  readonly failed: FailedAttemptEvent<Input> & Pick<JobError, 'outcome'>
  /** Another worker may run the job: this one has missed its heartbeat, or the job was deleted while it ran. */
  readonly leaseLost: FailedAttemptEvent<Input>
}

/** Gives the milliseconds until the next attempt. */
export type BackoffFunction<Input = unknown> = (failed: FailedAttemptEvent<Input>) => number

export interface JobConsumeOptions<Input = unknown> {
  /**
   * The most jobs that this worker runs at the same time. 1 to 10_000.
   * @defaultValue 1
   */
  readonly concurrency?: number
  /**
   * Attempts before a job fails, including the first and those that end in a crash. 1 to 1_000_000.
   * @defaultValue 10, and 30 for the child of a workflow
   */
  readonly attemptsMax?: number
  /**
   * The delay between attempts: a function, or one that doubles from `baseMs` up to `capMs`, with `equal` jitter unless you name
   * another. A Holdfast error with `details.retryAfterMs` extends it.
   * @defaultValue `{ baseMs: 200, capMs: 60_000 }`
   */
  readonly backoff?: Backoff | BackoffFunction<Input>
  /**
   * How many crashes of a job are not counted as attempts. The next crash fails the job. 0 to 1_000.
   * @defaultValue a crash counts as an attempt
   */
  readonly crashesMax?: number
  /**
   * Timeout of one attempt. After it the attempt has failed, its signal aborts, and the worker takes another job. A worker
   * thread is terminated; loading its module does not count. 1 to 3_153_600_000_000.
   * @defaultValue no timeout
   */
  readonly timeoutMs?: number
  /**
   * How long after a worker's last heartbeat its jobs go to another. Heartbeats are automatic, so a handler may run longer. A
   * lower value recovers sooner, but a stalled process causes more duplicates. 100 to 86_400_000.
   * @defaultValue 30_000
   */
  readonly ttlMs?: number
}

declare const later: unique symbol

/** What `runLater` returns. */
export interface RunLater {
  readonly [later]: true
}

export interface JobContext {
  /** The same in every attempt. An id that you or a schedule chose can repeat under another name or namespace. */
  readonly id: string
  /** For calls of other systems: 64 hex digits that are derived from the namespace, the job's name and its `id`. */
  readonly idempotencyKey: string
  /** The group that was passed to `begin`. */
  readonly group: string | undefined
  /** The option `tags` of `begin`, or `{}`. */
  readonly tags: JobTags
  /** Starts at 1. An attempt that crashes its process counts. */
  readonly attempt: number
  /** The limit that was passed to `begin`, or else that of `consume`. */
  readonly attemptsMax: number
  /** When the job was added. Times are milliseconds since 1970, by the store's clock. */
  readonly createdAtMs: number
  /** Since when this attempt has been due: the end of the job's delay or backoff, or else when it was begun. */
  readonly dueAtMs: number
  /** The last `progress` of an earlier attempt, from which this one can continue. `retry` clears it. */
  readonly lastProgress: unknown
  /** Aborts when the job is cancelled, the attempt times out, the lease is lost, or a shutdown has used up its drain time. */
  readonly signal: AbortSignal
  /**
   * Stores how far the job is, for `find` and `watch`: plain data of up to 16_384 characters. It resolves when the value is
   * stored or the attempt is over, and need not be awaited. It never throws: any other value is dropped, with the warning
   * `jobProgressDropped`.
   */
  progress(value: unknown): Promise<void>
  /** Adds a line to the job's log, for `find`. A job keeps its first 999 lines, of 2_000 characters each. It need not be awaited. */
  log(line: string): Promise<void>
  /**
   * Gives back `cost` of one of this attempt's `quotas`, but no more than it has taken. It does nothing once the window that
   * paid has ended. It is not available in threads, and need not be awaited.
   */
  refund(limiter: Limiter, key: string, options: { readonly cost: number }): Promise<void>
  /** Return this to run the job again after `delayMs`, without spending an attempt. */
  runLater(delayMs: number): RunLater
}

/** Returning completes the job and throwing retries it. A refusal, returned or thrown, fails it at once. */
export type JobHandler<Payload, Result> = (
  payload: Payload,
  context: JobContext,
) => Result | Refusal | RunLater | Promise<Result | Refusal | RunLater>

export interface JobAttempt {
  /** Starts at 1 again after `retry`. */
  readonly attempt: number
  /** The process that ran it. */
  readonly process?: string
  /** The times are absent for an attempt whose worker crashed. */
  readonly startedAtMs?: number
  readonly endedAtMs?: number
  readonly error: JobError
}

export interface JobLogLine {
  readonly attempt: number
  readonly atMs: number
  readonly line: string
}

export interface FoundJob<Input, Result> extends JobSummary<Input, Result> {
  /** The attempts that have failed, oldest first. */
  readonly attempts: readonly JobAttempt[]
  readonly logs: readonly JobLogLine[]
}

/** What you leave out stays as it is. */
export interface RescheduleOptions<Input>
  extends Pick<JobBeginOptions, 'delayMs' | 'dueAtMs' | 'priority'> {
  /** Replaces the input of the job. */
  readonly input?: Input
}

export interface CancelOptions {
  /**
   * Cancels the job only if it has one of these statuses.
   * @defaultValue all three
   */
  readonly status?: UnendedStatus | readonly UnendedStatus[]
}

type UnendedStatus = 'delayed' | 'waiting' | 'running'

/** `Payload` is what handlers get; `Input` is what `begin` takes. */
export interface Job<Payload, Result = unknown, Input = Payload>
  extends Beginning<Input, Result, JobBeginOptions> {
  readonly name: string
  /**
   * Adds a worker that runs from `node.start()` until it is stopped. All workers of a name share its jobs.
   * @param handler A function, or the URL of a module whose default export is one. That runs in a worker thread.
   */
  consume(handler: JobHandler<Payload, Result> | URL, options?: JobConsumeOptions<Input>): JobWorker
  /**
   * Listens to the events of this process's workers. An error in the listener is logged, and does not affect the job.
   * @returns a function that removes the listener.
   */
  on<Name extends keyof JobEvents<Input, Result>>(
    name: Name,
    listener: (event: JobEvents<Input, Result>[Name]) => unknown,
  ): () => void
  /** @returns `undefined` if it was never begun or is no longer retained. */
  find(id: string): Promise<(FoundJob<Input, Result> & ByStatus<Result, JobStatus>) | undefined>
  /**
   * Waits until the job has ended, in whichever process. A failure of the job is a result, not a rejection.
   * @throws {InvalidArgumentError} there is no such job.
   */
  wait(id: string, options?: Waiting): Promise<JobEnd<Result>>
  /**
   * Yields the current status and progress, then each change, until the job has ended or `signal` aborts. Short-lived states
   * may be skipped.
   */
  watch(id: string, options?: Waiting): AsyncIterable<JobUpdate<Result>>
  /**
   * Yields each job of this name that ends in any process, at least once, and the progress of running jobs. It reads the
   * retained jobs, so it misses a job that expires, or is retried or discarded, before it is read.
   */
  watchAll(options?: WatchAllOptions): AsyncIterable<JobChange<Input, Result>>
  /** By default, lists jobs by when they got their status. Then one whose status changes meanwhile may be missed or listed twice. */
  list(options?: PagedListOptions<JobStatus>): AsyncIterable<Listed<JobSummary<Input, Result>>>
  /** The exact number that `list` selects with this filter, on all its pages. */
  count(filter?: PagedListOptions<JobStatus>): Promise<number>
  /** Counts the jobs of this name by status, across all processes. */
  stats(): Promise<JobStats>
  /**
   * Throughput, failures and waiting time in all processes, as evenly spaced points, oldest first. The last point is incomplete.
   * Other processes' counts arrive within 10 seconds, and a process that crashes loses those of its last 10 seconds.
   */
  history(options?: HistoryOptions): Promise<HistoryPoint[]>
  /** The live workers of this name in all processes, oldest first. */
  workers(): Promise<LiveWorker[]>
  /**
   * Ends the job as `cancelled`. If it is running, its `signal` aborts, and its result is dropped.
   * The child of a run that can compensate stays `running` until its handler has returned, or until a second `cancel`.
   * @returns whether it is now cancelled: `false` if it is unknown, or has completed or failed.
   */
  cancel(id: string, options?: CancelOptions): Promise<boolean>
  /**
   * Changes the due time, priority or input of a job, atomically. A new input resets the job's progress.
   * @returns `false` unless it is `delayed` or `waiting`.
   */
  reschedule(id: string, changes: RescheduleOptions<Input>): Promise<boolean>
  /**
   * Runs a failed or cancelled job again, with a new count of attempts.
   * @returns `false` if it is unknown or has another status.
   * @throws {HoldfastError} `unique-key-held`: another job has its unique key, and has not ended. `cannot-resume`: its parent
   * has compensated it.
   */
  retry(id: string): Promise<boolean>
  /**
   * Deletes a job that has ended, which frees its id.
   * @returns `false` if it is unknown or has not ended.
   */
  discard(id: string): Promise<boolean>
  /**
   * Cancels each job that `list` would return. Like `retryAll`, `discardAll` and `rescheduleAll`, it works in batches and is
   * not atomic.
   * @returns the number of jobs changed.
   * @throws {OutcomeUnknownError} it stopped partway, after changing at least `details.count` jobs.
   */
  cancelAll(filter?: ListOptions<JobStatus>): Promise<number>
  /** `retry` for each failed job that `list` would give, and for cancelled ones if `status` names them. It leaves children to their runs, unless they are detached. */
  retryAll(filter?: ListOptions<JobStatus>): Promise<number>
  /** `discard` for each job that `list` would give. Returns how many were discarded. */
  discardAll(filter?: ListOptions<JobStatus>): Promise<number>
  /** `reschedule` for each job that `list` would give. Returns how many were changed. */
  rescheduleAll(
    filter: ListOptions<JobStatus>,
    changes: Omit<RescheduleOptions<Input>, 'input'>,
  ): Promise<number>
  /** With `forMs`, the pause ends by itself, even if this process stops. A handler may call it, for example after a 429. */
  pause(options: PauseOptions): Promise<void>
  /** Stops all processes from starting jobs of this name, also after a restart. Running jobs finish, and new ones can be begun. */
  pause(): Promise<void>
  /** Ends a `pause`. */
  resume(): Promise<void>
}
