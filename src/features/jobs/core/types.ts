/**
 * The public types that jobs and workflows share.
 */
import type { ErrorDescription } from '../../../core/errors/describe-error.ts'
import type { Outcome } from '../../../core/errors/errors.ts'
import type { JobTags } from '../../../core/ports/jobs/stored-job.ts'
import type { Waiting } from '../../../core/ports/node.ts'
import type { Backoff } from '../../../core/resilience/backoff.ts'
import type { Rate } from '../../../core/resilience/limiter/rate.ts'

export type { JobTags }

export type JobStatus = 'delayed' | 'waiting' | 'running' | 'completed' | 'failed' | 'cancelled'

/** A stored error, with its stack and causes. For a refusal, `code` is `refused` and `details` are those of `refuse`. */
export interface JobError extends ErrorDescription {
  /** `not-applied` for a refusal, and `invalid` for an input that cannot be read. Otherwise, or if earlier work may have left an effect, `unknown`. */
  readonly outcome: Outcome
  /** Set on a refusal whose outcome is `unknown`. */
  readonly isLateRefusal?: true
  readonly details?: Readonly<Record<string, unknown>>
  /** The error's own numbers and booleans, such as `statusCode`. Its other strings are not stored, because they can hold secrets. */
  readonly fields?: Readonly<Record<string, number | boolean>>
}

/** How a job or workflow has ended. */
export type JobEnd<Result> =
  | { readonly status: 'completed'; readonly result: Result }
  | { readonly status: 'failed'; readonly error: JobError }
  | { readonly status: 'cancelled' }

/** Limits on starts, shared by all processes. Give every process that consumes the same ones. */
export interface JobLimits {
  /**
   * Concurrency limit: how many may run at the same time, across all processes. 1 to 1_000_000.
   * @defaultValue no limit
   */
  readonly permits?: number
  /**
   * Rate limit on starts, including retries: `tokenBucket(…)`, `leakyBucket(…)`, `fixedWindow(…)` or `slidingWindow(…)` from
   * `holdfast/resilience`. Each wake-up of a workflow run is a start, even if it is for a timeout, a cancellation or a request.
   * @defaultValue no limit
   */
  readonly rate?: Rate
}

export interface SharedOptions extends JobLimits {
  /**
   * How long a completed or cancelled job or run can be found. Its `id` stays taken for that time. 0 to 3_153_600_000_000 (100
   * years).
   * @defaultValue one day
   */
  readonly retainMs?: number
  /**
   * As `retainMs`, for failed jobs and runs.
   * @defaultValue 14 days, or `retainMs` if that is longer
   */
  readonly retainFailedMs?: number
  /**
   * The maximum number of jobs or runs to keep in each of the statuses `completed` and `cancelled`. The oldest are
   * deleted first, shortly after another has ended. 0 to 10_000_000.
   * @defaultValue no limit
   */
  readonly retainedMax?: number
  /**
   * As `retainedMax`, for failed jobs and runs.
   * @defaultValue no limit
   */
  readonly retainedFailedMax?: number
  /** Limits that apply to each group separately. Jobs without a group count as one group. */
  readonly groups?: JobLimits
}

export interface Debounce {
  /** 1 to 200 characters. */
  readonly key: string
  /** How long after the last repeat the job is due. 1 to 3_153_600_000_000. */
  readonly delayMs: number
  /**
   * The job is due this long after the first call at the latest. At least `delayMs`.
   * @defaultValue no limit
   */
  readonly delayMaxMs?: number
}

export interface Unique {
  /** 1 to 8_192 characters. */
  readonly key: string
  /**
   * Duplicates are dropped until the existing job has reached this point. Choose `started` if the handler reads the current
   * state of something, so that a change during its run is not missed.
   * @defaultValue 'ended'
   */
  readonly until?: 'started' | 'ended'
}

export interface BeginOptions {
  /**
   * Makes the call idempotent: a repeated call returns the existing job for as long as that is retained. A different input
   * under the same id fails with `id-reused`. 1 to 200 characters.
   * @defaultValue a random id
   */
  readonly id?: string
  /**
   * Within a group, higher runs first, and equal priorities run in FIFO order. 0 to 1_000.
   * @defaultValue 0
   */
  readonly priority?: number
  /** Groups are served round-robin, so the backlog of one tenant does not delay the others. 1 to 200 characters. */
  readonly group?: string
  /**
   * Starts no earlier than this from now. 0 to 3_153_600_000_000 (100 years).
   * @defaultValue 0
   */
  readonly delayMs?: number
  /** Starts no earlier than this time, in milliseconds since 1970. A time in the past means now. Not together with `delayMs`. */
  readonly dueAtMs?: number
  /**
   * Deduplicates by key. Until the last job with this key has ended (or started, see `until`), another call returns that job,
   * and its own input and options are dropped. Cannot be combined with `debounce`.
   */
  readonly unique?: Unique
  /**
   * While a job with this key is delayed, another call replaces its input and tags, and restarts the delay. Cannot be combined
   * with `delayMs`.
   */
  readonly debounce?: Debounce
  /**
   * Up to 8 pairs by which `list` finds it, such as `{ customer: 'c7' }`. A name has 1 to 50 characters and a value 1 to 200.
   * They are stored in the clear, also with encryption.
   */
  readonly tags?: JobTags
}

/** Retry options for a single job. They are stored with the job, and override the options of `consume`. */
export interface AttemptOptions {
  /** Attempts before the job fails, including the first and those that end in a crash. 1 to 1_000_000. */
  readonly attemptsMax?: number
  /** Exponential backoff between attempts. */
  readonly backoff?: Backoff
  /** Timeout of one attempt. 1 to 3_153_600_000_000. */
  readonly timeoutMs?: number
}

export interface JobBeginOptions extends BeginOptions, AttemptOptions {}

export interface Begun {
  readonly id: string
  /** `false` if the call has joined an existing job, by `id`, `unique` or `debounce`. */
  readonly isNew: boolean
}

export interface JobToBegin<Input> extends BeginOptions {
  readonly input: Input
}

export interface ListOptions<Status> extends Waiting {
  /**
   * Selects jobs with this status, or with one of these.
   * @defaultValue all
   */
  readonly status?: Status | readonly Status[]
  /** Selects the jobs of this group. */
  readonly group?: string
  /** Selects jobs that have all of these tags. The lookup uses an index. */
  readonly tags?: JobTags
  /** Selects jobs that entered their status at this time or later, in milliseconds since 1970. */
  readonly fromMs?: number
  /** Selects jobs that entered their status at this time or earlier. */
  readonly toMs?: number
  /**
   * Which jobs come first.
   * @defaultValue 'newest'
   */
  readonly order?: 'newest' | 'oldest'
  /** Continues a listing after the item with this `cursor`. */
  readonly after?: string
  /**
   * The maximum number of jobs.
   * @defaultValue all
   */
  readonly limit?: number
}

/** The options of `list`. `count` takes the same, and ignores those for order and paging. */
export interface PagedListOptions<Status> extends ListOptions<Status> {
  /**
   * `changed` sorts by when jobs got their status, through an index. `created` sorts by creation and then by id. It reads more, but a
   * job keeps its place, so pages that continue with `after` neither skip nor repeat.
   * @defaultValue 'changed'
   */
  readonly orderBy?: 'changed' | 'created'
  /**
   * Skips this many. Jobs that arrive or leave between two calls shift an offset, but not `after`.
   * @defaultValue 0
   */
  readonly offset?: number
}

export interface PauseOptions {
  /**
   * Ends the pause by itself after this time, by the store's clock. It never shortens another pause. 0 to 3_153_600_000_000.
   * @defaultValue until `resume`
   */
  readonly forMs?: number
}

/**
 * What `list` and `find` return for a job or workflow. Times are milliseconds since 1970, by the store's clock. `attemptsMax`,
 * `backoff` and `timeoutMs` are present if they are stored with it.
 */
export interface JobSummary<Input, Result, Status = JobStatus> extends AttemptOptions {
  readonly id: string
  readonly status: Status
  /** As it was passed to `begin`. That of an older `version` of a job is converted by `upgrade`. */
  readonly input: Input
  /** Present only if this process has no `upgrade` for the stored version, or that throws or is asynchronous. `input` is then in this version, whatever its type says. */
  readonly inputVersion?: number
  readonly group?: string
  readonly priority: number
  /** Absent if it has none. */
  readonly tags?: JobTags
  /** The attempt that is running or ran last. 0 before the first. */
  readonly attempt: number
  /** The process of that attempt, unless the job was cancelled. */
  readonly process?: string
  readonly progress?: unknown
  /** When the status is `completed`. */
  readonly result?: Result
  /** When the status is `failed`. */
  readonly error?: JobError
  readonly createdAtMs: number
  readonly startedAtMs?: number
  /** When its delay, backoff or sleep ends. */
  readonly dueAtMs?: number
  readonly endedAtMs?: number
  /** The workflow that runs it as a child. */
  readonly parent?: { readonly name: string; readonly id: string }
}

/** Narrows the type by `status`, so that `result` or `error` is known to be present. */
export type ByStatus<Result, Status> =
  | Exclude<JobEnd<Result>, { status: 'cancelled' }>
  | { readonly status: Exclude<Status, 'completed' | 'failed'> }

export type Listed<Summary> = Summary & {
  /** Pass this as `after` to continue the listing from here. */
  readonly cursor: string
  /**
   * Present if a stored value cannot be decrypted or decoded, for example because this process lacks its secret. That `input`,
   * `progress` or `result` is then `undefined`, whatever its type says.
   */
  readonly unreadable?: UnreadableValues
}

/** For each value of a listed job or workflow that cannot be read, the reason. */
export interface UnreadableValues {
  readonly input?: JobError
  readonly progress?: JobError
  readonly result?: JobError
  readonly error?: JobError
}

/** What `watch` yields. */
export interface JobUpdate<Result, Status = JobStatus> {
  readonly status: Status
  readonly attempt: number
  readonly progress?: unknown
  readonly result?: Result
  readonly error?: JobError
}

export interface WatchAllOptions extends Waiting {
  /**
   * The `cursor` of the last change that you have handled.
   * @defaultValue from now on
   */
  readonly after?: string | null | undefined
}

/** What `watchAll` yields: the progress of a running job, or a job that has ended. */
export type JobChange<Input, Result> =
  | (JobUpdate<Result, 'running'> & { readonly id: string; readonly cursor: string })
  | (Listed<JobSummary<Input, Result>> & JobEnd<Result>)

/** A worker that has sent a heartbeat within its `ttlMs`, and within 30 seconds. */
export interface LiveWorker {
  readonly id: string
  /** The option `process` of its node. */
  readonly process: string
  readonly machine: string
  /** The option `release` of its node. */
  readonly release?: string
  readonly concurrency: number
  /** How many jobs it holds, and their ids. */
  readonly inFlight: number
  readonly jobIds: readonly string[]
  readonly startedAtMs: number
}

/** The number in each status, and the load on the workers. The figures may be a second old. */
export type JobStats<Status extends string = JobStatus> = Readonly<Record<Status, number>> & {
  /** The number of jobs that need a worker now: waiting, past their delay or sleep, or left by a worker that crashed. */
  readonly ready: number
  /** How long the oldest ready job has waited. */
  readonly oldestMs: number
  /** The number of jobs that live workers have leased. */
  readonly inFlight: number
  readonly isPaused: boolean
  /** When the pause ends, if it ends by itself. */
  readonly pausedUntilMs?: number
}
