/**
 * The public types of `workflow()`.
 */
import type { Waiting } from '../../../core/ports/node.ts'
import type { AsStored } from '../../../core/values/codec.ts'
import type { Schema, SchemaInput, SchemaOutput } from '../../../core/values/schema.ts'
import type { HistoryOptions, HistoryPoint } from '../core/history/types.ts'
import type { Beginning } from '../core/producer.ts'
import type {
  BeginOptions,
  ByStatus,
  JobEnd,
  JobError,
  JobStats,
  JobStatus,
  JobSummary,
  JobUpdate,
  Listed,
  ListOptions,
  LiveWorker,
  PagedListOptions,
  PauseOptions,
  SharedOptions,
} from '../core/types.ts'
import type { AnySignals } from './flow-types.ts'

/** A run that has started is `running` also while it sleeps or waits. `delayed` and `waiting` mean that it has not started. */
export type WorkflowStatus = JobStatus | 'compensating' | 'parked'

export type SignalSchemas = Readonly<Record<string, Schema<unknown>>>
export type SentSignals<Schemas> = { readonly [Name in keyof Schemas]: SchemaInput<Schemas[Name]> }
export type ReceivedSignals<Schemas> = {
  readonly [Name in keyof Schemas]: AsStored<SchemaOutput<Schemas[Name]>>
}

/** All versions of a workflow must have the same options, apart from `version`, `schema`, `signals`, `requests` and `timeoutMs`. */
export interface WorkflowOptions extends SharedOptions {
  /**
   * A run stays on its version unless `continueAsNew` moves it, so keep a version defined while it has runs. 1 to 1_000_000.
   * @defaultValue 1
   */
  readonly version?: number
  /** Validates the input for the caller of `begin`. The workflow function gets its output. */
  readonly schema?: Schema<unknown>
  /** A schema for each signal, checked for the sender. Without this option, every name and payload is accepted. */
  readonly signals?: SignalSchemas
  /** A schema for each request, checked for the caller of `ask`. Without this option, every name and payload is accepted. */
  readonly requests?: SignalSchemas
  /**
   * A run that has not ended this long after it was due compensates, and fails with `deadline-exceeded`. It is stored at `begin`,
   * spans `continueAsNew`, and does not apply past a pivot. 1 to 3_153_600_000_000.
   * @defaultValue no limit
   */
  readonly timeoutMs?: number
  /**
   * How many runs this process executes at once. Runs that sleep or wait do not count. With 0 it only begins, signals and
   * inspects runs. 0 to 10_000.
   * @defaultValue 64
   */
  readonly concurrency?: number
  /**
   * How long after a crash another process takes a run over. Heartbeats extend it, so it does not limit a step. 100 to
   * 3_600_000.
   * @defaultValue 10_000
   */
  readonly ttlMs?: number
}

export interface SignalOptions {
  /**
   * Makes the call idempotent: a repeat for the same run and signal name is dropped. Another payload throws `id-reused`.
   * 1 to 200 characters.
   * @defaultValue every call is a new signal
   */
  readonly id?: string
}

export interface SignalOrBeginOptions
  extends SignalOptions,
    Pick<BeginOptions, 'priority' | 'group' | 'delayMs' | 'dueAtMs' | 'tags'> {}

export interface AskOptions extends Waiting {
  /**
   * Makes the call idempotent: a repeat for the same run and request name gets the same reply. Another payload throws
   * `id-reused`. 1 to 200 characters.
   * @defaultValue a random id, which an error with the outcome `unknown` has in `details.requestId`
   */
  readonly id?: string
}

export interface StreamOptions extends Waiting {
  /**
   * The `cursor` of the last value that you have seen.
   * @defaultValue from the first value
   */
  readonly after?: string | null | undefined
}

export interface StreamItem<Value> {
  readonly value: Value
  /** Pass it as `after` to continue from here. */
  readonly cursor: string
  /** How often the run had continued as new. Absent before the first time, and in values that release 0.4 stored. */
  readonly continuation?: number
  /** If a step emitted it: the step's name, its number among the steps of that name, and its attempt. A later attempt emits its values from the beginning. */
  readonly step?: string
  readonly number?: number
  readonly attempt?: number
}

export interface ForkOptions {
  /** The name of a stored step, sleep, wait or child. It is the first call that the new run makes again. */
  readonly before: string
  /**
   * Which call of that name, as `number` in the `steps` of `find`.
   * @defaultValue 1
   */
  readonly number?: number
  /**
   * The id of the new run, which makes the call idempotent. 1 to 200 characters.
   * @defaultValue a random id
   */
  readonly id?: string
}

/** A run with its history, as plain JSON and decrypted. It is meant for `checkReplay`; the form of `input` and `entries` is internal. */
export interface ExportedRun {
  readonly format: 1
  readonly workflow: string
  readonly id: string
  readonly version: number
  readonly status: WorkflowStatus
  /** `false` if release 0.3 began it. */
  readonly isStrict: boolean
  /** Absent if the run follows the rules of release 0.5. */
  readonly rules?: 2 | 3
  /** Whether a worker had leased the run, or had crashed with its lease, at the time of the export. */
  readonly isInDoubt: boolean
  readonly parent?: { readonly name: string; readonly id: string; readonly key: string }
  readonly input: unknown
  readonly entries: readonly { readonly key?: string; readonly value: unknown }[]
}

export interface FailedAttempt {
  readonly attempt: number
  readonly error: JobError
  readonly startedAtMs?: number
  readonly endedAtMs: number
}

/** Times are milliseconds since 1970, by the clock of the process that executed the call. */
export interface WorkflowCallProgress {
  /**
   * `waiting`: for a timer, a signal or the next attempt. `timed-out`: no signal came. `cancelled`: it was aborted, or the run
   * ended first. `skipped`: by an operator.
   */
  readonly status:
    | 'running'
    | 'waiting'
    | 'completed'
    | 'failed'
    | 'timed-out'
    | 'cancelled'
    | 'skipped'
  /** Attempts that have ended. */
  readonly attempts: number
  readonly startedAtMs: number
  /** When its timer, timeout or backoff ends. */
  readonly dueAtMs?: number
  readonly endedAtMs?: number
  /** The result of a step or child, or the payload of a signal. */
  readonly result?: unknown
  /** The final error. */
  readonly error?: JobError
  /** The last 20 attempts that failed and were not final. */
  readonly errors: readonly FailedAttempt[]
}

/**
 * A step, sleep, wait or child. `signal`, `request` and `any` are waits. The name of an `exclusive` is its key: it is `waiting`
 * for the key, `running` while it holds it, and then `completed`. That repeats if a compensation needs the key again.
 */
export interface WorkflowCall extends WorkflowCallProgress {
  readonly kind: 'step' | 'sleep' | 'signal' | 'request' | 'any' | 'child' | 'exclusive'
  readonly name: string
  /** Counts the calls of this kind and name, from 1. */
  readonly number: number
  readonly child?: { readonly name: string; readonly id: string }
  readonly compensation?: WorkflowCallProgress
}

/**
 * `failed`: the run failed after its pivot. `compensation`: a compensation or `onCancel` handler has failed. `crashes`: the run keeps crashing its
 * process. `code`: the workflow function does not fit the stored history, has a programming error, or awaits something that is not a flow call.
 */
export type ParkCause = 'failed' | 'compensation' | 'crashes' | 'code'

export interface WorkflowParked {
  readonly cause: ParkCause
  /** The name of the step or child, if it is parked at one. */
  readonly step?: string
  readonly reason: string
  /** With the cause `code`: the call that the history has, and what the function did instead. */
  readonly expected?: string
  readonly got?: string
  readonly error?: JobError
  readonly sinceMs: number
}

export type WorkflowSummary<Input, Result> = JobSummary<Input, Result, WorkflowStatus>

export interface WorkflowView<Input, Result> extends WorkflowSummary<Input, Result> {
  readonly version: number
  /** How often it has continued as new. `steps` and `signals` are those since then. */
  readonly continuations: number
  /** The id of the run from which it was forked. */
  readonly forkOf?: string
  /** In the order in which they were first stored. A step appears when it ends, or after it has run for a second. */
  readonly steps: readonly WorkflowCall[]
  /** Signals that no wait has consumed. */
  readonly signals: readonly {
    readonly name: string
    readonly payload: unknown
    readonly sentAtMs: number
  }[]
  /** While it is parked. */
  readonly parked?: WorkflowParked
  /** The error that made the run compensate. */
  readonly failure?: JobError
}

/** One version of a workflow. It begins runs of that version; its other methods apply to the runs of all versions. */
export interface Workflow<Input, Result, Signals = AnySignals, Requests = AnySignals>
  extends Beginning<Input, Result> {
  readonly name: string
  readonly version: number
  /** Only a type, from which `flow.signal` infers the payloads. */
  readonly '~signals'?: Signals

  /**
   * Waits for the end of a run, in any process. A parked run has not ended.
   * @throws {InvalidArgumentError} there is no such run.
   */
  wait(id: string, options?: Waiting): Promise<JobEnd<Result>>
  /** The run with its steps, waits and children, or `undefined` if it is unknown or has expired. */
  find(
    id: string,
  ): Promise<(WorkflowView<Input, Result> & ByStatus<Result, WorkflowStatus>) | undefined>
  /** Its present status and progress, then each later one, until it ends. */
  watch(id: string, options?: Waiting): AsyncIterable<JobUpdate<Result, WorkflowStatus>>
  /** Lists the runs that match, by default the newest first. */
  list(
    options?: PagedListOptions<WorkflowStatus>,
  ): AsyncIterable<Listed<WorkflowSummary<Input, Result>>>
  /** The exact number that `list` selects with this filter, on all its pages. */
  count(filter?: PagedListOptions<WorkflowStatus>): Promise<number>
  /** Counts the runs of this workflow by status, across all processes. */
  stats(): Promise<JobStats<WorkflowStatus>>
  /** Throughput, failures and waiting time of all runs, as `history` of a job gives them. For the steps of one run, use `find`. */
  history(options?: HistoryOptions): Promise<HistoryPoint[]>
  /** The processes that execute its runs, oldest first. */
  workers(): Promise<LiveWorker[]>

  /**
   * Stores a signal for a run. Signals of one name are read in FIFO order.
   * @throws {HoldfastError} `not-running`, with the outcome `not-applied`: the run is unknown, compensating or has ended.
   * @throws {SchemaMismatchError} the payload does not match the signal's schema.
   */
  signal<Name extends keyof Signals & string>(
    id: string,
    name: Name,
    ...rest: undefined extends Signals[Name]
      ? [payload?: Signals[Name], options?: SignalOptions]
      : [payload: Signals[Name], options?: SignalOptions]
  ): Promise<void>
  /**
   * As `signal`, but if the run is unknown or has ended, it begins one with `input` and this signal, atomically. The new run
   * replaces one that has ended, and inherits its unread signals and its signal ids. A run that returns without having read the
   * signal restarts with `input`.
   */
  signalOrBegin<Name extends keyof Signals & string>(
    id: string,
    name: Name,
    payload: Signals[Name],
    input: Input,
    options?: SignalOrBeginOptions,
  ): Promise<{ readonly id: string; readonly isNew: boolean }>

  /**
   * Stores a request for a run, and gives the reply of its function.
   * @throws {Refusal} the reply is a refusal.
   * @throws {HoldfastError} `not-running`, with the outcome `not-applied`: the run is unknown, or has stopped without reading the
   * request. `no-reply`, with the outcome `unknown`: it has read the request, and ended or continued as new without a reply.
   * @throws {SchemaMismatchError} the payload does not match the request's schema.
   */
  ask<Reply = unknown, Name extends keyof Requests & string = keyof Requests & string>(
    id: string,
    name: Name,
    ...rest: undefined extends Requests[Name]
      ? [payload?: Requests[Name], options?: AskOptions]
      : [payload: Requests[Name], options?: AskOptions]
  ): Promise<Reply>
  /**
   * Yields the values that the run has emitted under this name, and then each new one, in any process. It ends when the run does.
   * @throws {InvalidArgumentError} there is no such run, or the cursor is not one of its own.
   */
  stream<Value = unknown>(
    id: string,
    name: string,
    options?: StreamOptions,
  ): AsyncIterable<StreamItem<Value>>
  /**
   * Begins a run with the input and history that this run had before one of its calls. That call and those that depend on it run
   * again, with new step ids. The original is not stopped. A copied step is compensated by the last run that gives it up.
   * @throws {InvalidArgumentError} there is no such run or stored call, a step before that call was compensated, or finished work
   * of another branch would be repeated.
   * @throws {OutcomeUnknownError} the copy was interrupted. Fork again with `details.id`. A fork that stays incomplete for a minute
   * fails with `fork-incomplete`.
   */
  fork(id: string, options: ForkOptions): Promise<{ readonly id: string }>
  /** The runs that `list` gives, with their histories, for `checkReplay` of `holdfast/testing`. All are held in memory. */
  export(options?: ListOptions<WorkflowStatus>): Promise<ExportedRun[]>

  /**
   * Stops the run, compensates its steps and ends it as `cancelled`.
   * @returns `false` if it is unknown, has completed or failed, or is past its pivot. A repeat returns `true`.
   */
  cancel(id: string): Promise<boolean>
  /**
   * For operators: retries the step, child or compensation at which the run is parked. Returns `false` if it is not parked, or
   * while its failed child is being retried.
   * @throws {HoldfastError} `cannot-resume`: it would repeat a child's finished steps under new ids.
   */
  retry(id: string): Promise<boolean>
  /**
   * For operators: continues as if the parked step or compensation had succeeded with the result `undefined`, or without a stored
   * step that the code no longer reaches. Returns `false` if it is not parked at a step, or at another `step` than you name.
   */
  skip(id: string, step?: string): Promise<boolean>
  /**
   * For operators: compensates a run that is parked at its pivot, after you have verified that the pivot did not take effect.
   * Returns `false` if it is not parked there.
   */
  rollBack(id: string, reason: string): Promise<boolean>
  /**
   * For operators: ends a run at once as `failed` with the code `forced`, and cancels its attached children. It needs no worker,
   * and compensates nothing. Returns `false` if the run is unknown or has ended.
   */
  force(id: string, reason: string): Promise<boolean>
  /** Deletes a run that has ended, which frees its id. Returns `false` if it is unknown or has not ended. */
  discard(id: string): Promise<boolean>
  /**
   * Cancels each run that `list` would return. Like `retryAll` and `discardAll`, it works in batches and is not atomic.
   * @returns the number of runs changed.
   * @throws {OutcomeUnknownError} it stopped partway, after changing at least `details.count` runs.
   */
  cancelAll(filter?: ListOptions<WorkflowStatus>): Promise<number>
  /** `retry` for each parked run that `list` would give. */
  retryAll(filter?: ListOptions<WorkflowStatus>): Promise<number>
  /** `discard` for each run that `list` would give. Returns how many were discarded. */
  discardAll(filter?: ListOptions<WorkflowStatus>): Promise<number>

  /** With `forMs`, the pause ends by itself, even if this process stops. A handler may call it, for example after a 429. */
  pause(options: PauseOptions): Promise<void>
  /** No process starts or resumes a run until `resume`, also after restarts. Runs that are executing continue until they wait. */
  pause(): Promise<void>
  /**
   * For operators: continues a failed or parked run at its failed step, with the same step ids and a new `timeoutMs`.
   * @returns `false` if the run is unknown or has another status, or while its failed child is being retried or cancelled.
   * @throws {HoldfastError} `cannot-resume`: a step was compensated, or a child cannot continue. Use `fork`.
   */
  resume(id: string): Promise<boolean>
  /** Without an id, ends a `pause`. */
  resume(): Promise<void>
}
