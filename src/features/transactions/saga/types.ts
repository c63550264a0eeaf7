/**
 * The interface of the saga engine. An executor stores the intent of each call before making it, and its result before the
 * next. After a crash another executor resumes from the last write, and the record's version fences off the first.
 */

import type { Observer } from '../../../core/observability/observer.ts'
import type { JobTags } from '../../../core/ports/jobs/stored-job.ts'
import type { StopOptions } from '../../../core/ports/node.ts'
import type { DecisionRunner } from '../../../core/primitives/decision/decision-runner.ts'
import type { SagaDefinition } from './definition.ts'
import type {
  ParkedInfo,
  ResultReader,
  RollbackCause,
  SagaState,
  StepState,
  StoredOutcome,
} from './state.ts'

/**
 * Guaranteed:
 * - A saga whose `begin` has returned either ends, or is parked and reported.
 * - A step's intent is durable before it is called, and its result before the next call.
 * - A rollback compensates, in reverse order, every step that took effect or may have.
 * - An id has one outcome while it is retained, and only one executor's writes are accepted.
 *
 * Not guaranteed:
 * - Isolation. Others see each step as it happens.
 * - That a step runs once. It must be idempotent by its id, and refuse that id after its compensation, as `participant` does.
 */
export interface SagaEngine extends AsyncDisposable {
  /**
   * Registers a definition. Several versions of a name can coexist, and new instances use the highest. An instance whose
   * version is not registered here is left to other processes.
   */
  register<Input, Results>(definition: SagaDefinition<Input, Results>): SagaHandle<Input, Results>
  /** Starts running instances, including those of crashed processes. */
  start(): void
  /** Returns an instance with its steps, or `undefined` if it is unknown or has expired. */
  inspect(name: string, id: string): Promise<SagaView | undefined>
  /** Waits for the outcome of a saga in any process, even if it has not started yet. */
  wait(
    name: string,
    id: string,
    signal?: AbortSignal,
    /** Default: by the definitions that are registered. */
    readerOf?: (state: SagaState | null) => ResultReader,
  ): Promise<SagaOutcome<unknown>>
  /** As `wait`, but resolves once a rollback has begun or the pivot has taken effect. */
  waitForDecision(
    ...options: Parameters<SagaEngine['wait']>
  ): Promise<SagaOutcome<unknown> & { readonly pending: readonly string[] }>
  /** Instances in order of name and id, after `after` (a `cursor`). `limit` 1 to 1_000. */
  list(page: { readonly after?: string; readonly limit: number }): Promise<readonly SagaView[]>
  /** Rolls the saga back, unless its pivot has begun. Cancelling an unknown id prevents it from starting. */
  cancel(
    name: string,
    id: string,
    reason: string,
    /** Checked atomically with the request. If it returns `false`, the result is `ended`. */
    applies?: (state: SagaState) => boolean,
  ): Promise<OperatorResult>
  /** Lets a parked saga try again. */
  retry(name: string, id: string): Promise<OperatorResult>
  retryAll(name: string): Promise<number>
  /** Continues a parked saga as if its parked step had succeeded. If `step` is given, the saga must be parked there. */
  skip(name: string, id: string, step?: string): Promise<OperatorResult>
  /** Rolls back a saga that is parked at its pivot, which the operator knows not to have taken effect. */
  rollBack(name: string, id: string, reason: string): Promise<OperatorResult>
  /** Ends a parked saga in its current state. The operator must repair any inconsistency. */
  force(name: string, id: string, reason: string): Promise<OperatorResult>
  /** Stops taking sagas, and releases the running ones at their next step. */
  drain(): Promise<void>
  /**
   * Drains for `drainMs`, default 0, then cuts running steps short: another executor repeats them under the same
   * keys.
   */
  close(options?: StopOptions): Promise<void>
}

/**
 * `asked`: the request is stored for the executor, which may find it too late. `done`: it has taken effect. `not-parked`: the
 * saga is not parked, or not at that step. `full`: too many requests are pending.
 */
export type OperatorResult = 'asked' | 'done' | 'not-parked' | 'ended' | 'absent' | 'full'

export interface SagaHandle<Input, Results> {
  readonly name: string
  readonly version: number
  /**
   * Begins the saga or joins the one with this id, and waits for its end. Aborting ends the wait only.
   * @throws {KeyReusedError} the id was used with other input.
   */
  run(input: Input, options?: RunOptions): Promise<SagaOutcome<Results>>
  /** Starts the saga without waiting. Once this resolves, the saga will run to its end. */
  begin(input: Input, options?: RunOptions): Promise<{ readonly id: string }>
  /** Waits for the outcome of a saga in any process, even if it has not started yet. */
  wait(id: string, signal?: AbortSignal): Promise<SagaOutcome<Results>>
  /** The outcome, or `undefined` while it is open or if the id is unknown. */
  result(id: string): Promise<SagaOutcome<Results> | undefined>
  cancel(id: string, reason: string): Promise<OperatorResult>
}

export interface RunOptions {
  /** The caller is about to wait for the saga, so a stopping node still runs it. */
  readonly isAwaited?: boolean
  /** 1 to 200 characters. Makes it idempotent. Default: a random one, so a retry begins another. */
  readonly id?: string | undefined
  readonly tags?: JobTags | undefined
  readonly signal?: AbortSignal
}

export type SagaOutcome<Results> =
  | { readonly status: 'completed'; readonly results: Results }
  | { readonly status: 'compensated'; readonly cause: RollbackCause }
  | { readonly status: 'cancelled'; readonly reason: string }
  | { readonly status: 'forced'; readonly reason: string }

export interface SagaView {
  /** For `list({ after })`. */
  readonly cursor: string
  readonly name: string
  readonly id: string
  /** 0 if it was cancelled before it was started. */
  readonly version: number
  readonly status: 'forward' | 'back' | 'parked' | StoredOutcome['status']
  readonly cause?: RollbackCause
  readonly parked?: ParkedInfo
  readonly steps: readonly StepState[]
  /** The executor, while there is one. */
  readonly owner?: string
  readonly epoch: string
  readonly startedAtMs?: number
  readonly endedAtMs?: number
}

export interface SagaEngineOptions {
  /** A second definition of a name and version replaces the first, instead of throwing. */
  readonly replaces?: boolean | undefined
  readonly observer: Observer
  readonly namespace: string
  /** The process's shared runner. */
  readonly runner: DecisionRunner
  /** Makes the id of a saga that has none. */
  readonly newId: () => string
  /** Called when a saga is parked. */
  readonly parked: (saga: string, id: string, step: string) => void
}
