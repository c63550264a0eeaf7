/**
 * `Flow`: what a workflow function calls to do work, wait and record values.
 */
import type { Refusal } from '../../../core/errors/errors.ts'
import type { JobTags } from '../../../core/ports/jobs/stored-job.ts'
import type { Database, Isolation } from '../../../core/ports/transaction.ts'
import type { Backoff } from '../../../core/runtime/backoff.ts'
import type { AsStored } from '../../../core/values/codec.ts'
import type { JobEnd } from '../core/types.ts'

/** Payloads by the name of their signal. */
export type AnySignals = Readonly<Record<string, unknown>>

/** A refusal that work returns is thrown to the workflow function, so it is no part of the result. An instance of a class arrives as its `toJSON()` or its fields. */
export type StepResult<Returned> = AsStored<Exclude<Awaited<Returned>, Refusal>>

export interface WorkflowStepContext {
  /**
   * The same for every attempt of this step and for its compensation, and different for every other step, run and namespace.
   * A compensation finds the step's effect by it. At most 200 characters.
   */
  readonly id: string
  /** For calls of other systems: the `id` in a step, and the `id` followed by `/undo` in its compensation. */
  readonly idempotencyKey: string
  /** The number of this attempt, from 1. */
  readonly attempt: number
  /** Aborts at the step's timeout, when the run is cancelled, and when this process loses the run. */
  readonly signal: AbortSignal
  /** Appends to a stream of the run while the step runs. Readers get the value with this `attempt`. It never throws, but a value that cannot be stored fails the step. */
  readonly emit: (name: string, value: unknown) => void
}

export interface FlowCallOptions {
  /**
   * Rejects the call with `CancelledError`. An aborted wait consumes no signal, an aborted child is cancelled, and an aborted
   * step is not retried. Abort it from the workflow function, so that a replay does the same.
   */
  readonly signal?: AbortSignal
}

export interface CompensationOption<Result> {
  /**
   * Undoes the work if the run fails or is cancelled. It gets `undefined` if the work may have taken effect but has no result.
   * Errors are retried 30 times, and then every five minutes while the run is parked. A refusal parks it at once.
   */
  readonly compensate?: (result: Result | undefined, context: WorkflowStepContext) => unknown
}

export interface WorkflowStepOptions<Result> extends FlowCallOptions, CompensationOption<Result> {
  /**
   * Marks the point of no return: once this step has or may have taken effect, nothing is undone, `cancel` is refused, and a
   * failure parks the run. Not together with `compensate`.
   * @defaultValue false
   */
  readonly pivot?: boolean
  /**
   * Failed attempts before the error is final. An attempt that a crash interrupts does not count. 1 to 1_000.
   * @defaultValue 30
   */
  readonly attemptsMax?: number
  /**
   * The delay between attempts, also of the compensation.
   * @defaultValue `{ baseMs: 100, capMs: 60_000, jitter: 'equal' }`
   */
  readonly backoff?: Partial<Backoff>
  /**
   * Time limit of one attempt, also of the compensation. After it the outcome is unknown. 1 to 3_153_600_000_000.
   * @defaultValue no limit
   */
  readonly timeoutMs?: number
}

export interface WorkflowTransactionOptions<Result> extends WorkflowStepOptions<Result> {
  /**
   * The isolation level of the transaction.
   * @defaultValue that of the connection
   */
  readonly isolation?: Isolation
}

export interface SignalWaitOptions extends FlowCallOptions {
  /**
   * After this time the wait gives `undefined`. At most 3_153_600_000_000; a negative time counts as 0.
   * @defaultValue no limit
   */
  readonly timeoutMs?: number
}

export interface WaitForAnyOptions<SignalName, RequestName> extends SignalWaitOptions {
  /** The names of the signals to wait for. */
  readonly signals?: readonly SignalName[]
  /** The names of the requests to wait for. */
  readonly requests?: readonly RequestName[]
}

export interface ExclusiveOptions {
  /**
   * How many calls may hold the key at once. If calls differ, the lowest value among the holders and the next waiter applies. 1 to 1_000.
   * @defaultValue 1
   */
  readonly permits?: number
  /**
   * How long to wait for the key. With 0, the call enters only if the key is free. At most 3_153_600_000_000; a negative time counts as 0.
   * @defaultValue no limit
   */
  readonly waitMs?: number
  /** Ends the wait for the key with `CancelledError`. It does not interrupt `work`, so pass it to the calls in there too. Abort it from the workflow function. */
  readonly signal?: AbortSignal
}

export interface ReceivedSignal<Name, Payload> {
  readonly kind: 'signal'
  readonly name: Name
  readonly payload: Payload
}

export interface ReceivedRequest<Name, Payload> {
  readonly kind: 'request'
  readonly name: Name
  readonly payload: Payload
  /** Gives the caller of `ask` this value, or throws it there if it is a refusal. Only the first call counts. It never throws. */
  readonly reply: (value?: unknown) => void
}

/** What `waitForAny` gives. */
export type Received<Signals, Requests, S extends keyof Signals, R extends keyof Requests> =
  | { [Name in S]: ReceivedSignal<Name, Signals[Name]> }[S]
  | { [Name in R]: ReceivedRequest<Name, Requests[Name]> }[R]

export interface ChildHandle<Result> {
  readonly id: string
  /** As `flow.run`: the child's result, or its error. */
  result(): Promise<Result>
}

/** What `workflow()` returns. */
export interface SignalReceiver<Signals> {
  readonly name: string
  /** Only a type, which carries the payloads of its signals. */
  readonly '~signals'?: Signals
  signal(...args: never[]): unknown
}

/** What an `onCancel` handler can do. Its steps take neither `compensate` nor `pivot`. */
export type Cleanup = Omit<
  Flow,
  'waitForSignal' | 'waitForRequest' | 'waitForAny' | 'onCancel' | 'continueAsNew'
>

export interface ChildOptions<Result> extends FlowCallOptions, CompensationOption<Result> {
  /**
   * The child continues when this run ends or is cancelled. Not together with `compensate`.
   * @defaultValue false
   */
  readonly detached?: boolean
  /** The priority of the child, as in `begin`. */
  readonly priority?: number
  /**
   * The group of the child, such as a tenant, as in `begin`.
   * @defaultValue the group of the run
   */
  readonly group?: string
  /** The delay before the child starts, as in `begin`. */
  readonly delayMs?: number
  /** The search labels of the child, as in `begin`. */
  readonly tags?: JobTags
}

export interface ContinueOptions {
  /**
   * Moves the run to the highest version that this process defines. That version's schema parses the input, but repeats no conversion of the current one.
   * @defaultValue the run keeps its version
   */
  readonly version?: 'latest'
  /**
   * `true`: the schema parses the whole input, as in `begin`. `false`: the next pass gets it unchanged and unchecked.
   * @defaultValue it counts as parsed, except for what cannot be the schema's output, such as a missing default. Changing a member that the schema converts parks the run.
   */
  readonly parse?: boolean
}

/** What `job()` or `workflow()` returns. */
export interface Child<Input, Result> {
  readonly run: (input: Input) => Promise<JobEnd<Result>>
}

/**
 * Each call has a name of 1 to 150 characters. A name that repeats is numbered, and must not repeat while its earlier call is pending.
 * A replay must make the stored calls in their order. Call these methods from the workflow function only, never from inside a step,
 * except `progress`, `emit` and `tag`. A wrong call parks the run.
 */
export interface Flow<Signals = AnySignals, Requests = AnySignals, Input = unknown> {
  /** The id of this run. */
  readonly id: string
  /** The id of the run that began this one as its child. */
  readonly parentId: string | undefined

  /**
   * Runs `work` with retries and stores its result. A finished step never runs again; one that a crash interrupts does, so make
   * it idempotent by its `id`.
   * @throws its final error or refusal, as a copy with the same name, message, code, stack and cause.
   */
  step<Returned>(
    name: string,
    work: (context: WorkflowStepContext) => Returned,
    options?: WorkflowStepOptions<StepResult<Returned>>,
  ): Promise<StepResult<Returned>>

  /**
   * A step whose writes and result commit together in your database, so they take effect exactly once. `work` must change
   * nothing outside `tx`, and be synchronous on SQLite.
   * @param database `postgres(pool)`, `mariadb(pool)` or `sqlite(connection)`.
   */
  transaction<Tx, Returned>(
    name: string,
    database: Database<Tx>,
    work: (tx: Tx, context: WorkflowStepContext) => Returned,
    options?: WorkflowTransactionOptions<StepResult<Returned>>,
  ): Promise<StepResult<Returned>>

  /**
   * A durable timer. It holds no process, memory or concurrency slot.
   * @param durationMs at most 3_153_600_000_000 (100 years). A negative time counts as 0.
   */
  sleep(name: string, durationMs: number, options?: FlowCallOptions): Promise<void>

  /** Gives the oldest unread signal of this name, also one that was sent before the wait. */
  waitForSignal<Name extends keyof Signals & string>(
    name: Name,
    options?: FlowCallOptions & { readonly timeoutMs?: never },
  ): Promise<Signals[Name]>
  /** Gives the oldest unread signal of this name, or `undefined` if none has been sent by the timeout. A signal without a payload gives `null`. */
  waitForSignal<Name extends keyof Signals & string>(
    name: Name,
    options: SignalWaitOptions,
  ): Promise<Signals[Name] | undefined>

  /** Gives the oldest unread request of this name. Call its `reply`, now or after other calls. */
  waitForRequest<Name extends keyof Requests & string>(
    name: Name,
    options?: FlowCallOptions & { readonly timeoutMs?: never },
  ): Promise<ReceivedRequest<Name, Requests[Name]>>
  /** Gives the oldest unread request of this name, or `undefined` if none has been sent by the timeout. */
  waitForRequest<Name extends keyof Requests & string>(
    name: Name,
    options: SignalWaitOptions,
  ): Promise<ReceivedRequest<Name, Requests[Name]> | undefined>

  /** Consumes exactly one of these signals and requests: the one that was stored first. */
  waitForAny<S extends keyof Signals & string = never, R extends keyof Requests & string = never>(
    name: string,
    options: WaitForAnyOptions<S, R> & { readonly timeoutMs?: never },
  ): Promise<Received<Signals, Requests, S, R>>
  /** Consumes exactly one of these signals and requests, or none if the timeout comes first. */
  waitForAny<S extends keyof Signals & string = never, R extends keyof Requests & string = never>(
    name: string,
    options: WaitForAnyOptions<S, R>,
  ): Promise<Received<Signals, Requests, S, R> | { readonly kind: 'timeout' }>

  /**
   * Runs a job or workflow as a child, and gives its result.
   * @throws the child's error, or an error with the code `cancelled` if the child was cancelled.
   */
  run<Input, Result>(
    name: string,
    child: Child<Input, Result>,
    input: NoInfer<Input>,
    options?: ChildOptions<Result>,
  ): Promise<Result>

  /** As `run`, but it resolves when the child is stored, and gives its id. */
  begin<Input, Result>(
    name: string,
    child: Child<Input, Result>,
    input: NoInfer<Input>,
    options?: ChildOptions<Result>,
  ): Promise<ChildHandle<Result>>

  /**
   * Sends a signal to any run. It is a step with the given `name`, and the step's id deduplicates the signal.
   * @throws what `signal` of that workflow throws, such as `not-running`.
   */
  signal<Theirs, Name extends keyof Theirs & string>(
    name: string,
    workflow: SignalReceiver<Theirs>,
    id: string,
    signal: Name,
    ...payload: undefined extends Theirs[Name] ? [Theirs[Name]?] : [NoInfer<Theirs[Name]>]
  ): Promise<void>

  /**
   * Runs `work` while this run holds `key`, which all workflows of the namespace share. Runs get the key in the order of their
   * requests, and are suspended while they wait. The key has no TTL: it is released when `work` ends, or after the
   * compensations if the run fails or is cancelled inside it. If the run fails later, it queues for the key again to compensate the
   * calls of `work`. A nested call for the same key enters at once.
   * @param key 1 to 150 characters.
   * @param work part of the workflow function, so it must be deterministic, and do its work in steps.
   * @throws `busy` if the key stayed taken for `waitMs`.
   * @example
   * workflow(node, 'fulfil', async (_, flow) => {
   *   await flow.exclusive(`order/${order.id}`, async () => {
   *     await flow.step('reserve', () => reserve(order))
   *     await flow.waitForSignal('paid')
   *     await flow.step('ship', () => ship(order))
   *   })
   * })
   */
  exclusive<Returned>(
    key: string,
    work: () => Returned,
    options?: ExclusiveOptions,
  ): Promise<Awaited<Returned>>

  /**
   * If the run is cancelled from here on, `handler` runs after the compensations, and can step and sleep durably. Several handlers run
   * in the reverse order of these calls. If one throws, the run is parked.
   */
  onCancel(name: string, handler: (cleanup: Cleanup) => unknown): void

  /**
   * The time in milliseconds since 1970, recorded for replays.
   * @param name matches the call by name. Without one, calls of this method are matched by their order.
   */
  now(name?: string): number
  /** A number from 0 up to 1, recorded like `now`. */
  random(name?: string): number
  /** A random UUID, recorded like `now`. */
  uuid(name?: string): string

  /** Guards a change of the code: `false` for a run that had passed this point before the change, and otherwise `true`. */
  patched(name: string): boolean

  /** Sets the `progress` that `find` and `watch` show, also from inside a step. A value that cannot be stored, or has more than 16_384 characters when encoded, is dropped with a warning. */
  progress(value: unknown): void

  /** Appends to a stream of the run, once, although the function replays. A value that cannot be stored parks the run. From inside a step, it is dropped with a warning. */
  emit(name: string, value: unknown): void

  /** Adds or changes tags of the run; `undefined` removes one. A call that would break the limits of tags is dropped with a warning. */
  tag(tags: Readonly<Record<string, string | undefined>>): void

  /**
   * Ends this pass and calls the workflow function again with `input` and an empty history, under the same id. Unread signals
   * are carried over; compensations are not. Use it as `return flow.continueAsNew(next)`.
   * @param input of the type that the function got. It is not parsed again. If it does not fit the schema, the run is parked.
   */
  continueAsNew(input: Input, options?: ContinueOptions): Promise<never>
  /** Continues on the newest version, with an input that its schema accepts. */
  continueAsNew(
    input: unknown,
    options: ContinueOptions & { readonly version: 'latest' },
  ): Promise<never>
  /** Continues with a value of the type `unknown`, such as the payload of an untyped signal. */
  continueAsNew<Given>(
    input: Given & (unknown extends Given ? unknown : never),
    options?: ContinueOptions,
  ): Promise<never>
  /** Repeats the first signature, because the compiler may report mistakes only against the last. */
  continueAsNew(input: Input, options?: ContinueOptions): Promise<never>
}
