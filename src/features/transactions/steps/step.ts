/**
 * A saga step as its author writes it and as the engine calls it. TCC and the commit protocols share its context.
 */
import type { Refusal } from '../../../core/errors/errors.ts'
import type { Waiting } from '../../../core/ports/node.ts'
import type { RemoteBranch } from '../../../core/primitives/remote-branch/types.ts'
import type { AsStored, Codec } from '../../../core/values/codec.ts'

export type With<Results, Name extends string, Result> = Results & {
  readonly [Key in Name]: Result
}

/** Keeps the kinds of step in a union apart, so that a step cannot mix their options. */
export type Without<Name extends string> = { readonly [Key in Name]?: undefined }

export type Answer<Result> = Result | Refusal | Promise<Result | Refusal>

/** A result as later steps get it. Without a codec, `undefined` is `null`. */
export type StoredResult<Result, Chosen = undefined> = [Chosen] extends [Codec]
  ? Result
  : unknown extends Result
    ? Result
    : Result extends undefined
      ? null
      : AsStored<Result>

export interface SagaStep<Input, Results, Result, Stored = Result> {
  /**
   * May run more than once for one saga, even concurrently on two machines: make it idempotent by `idempotencyKey`.
   *
   * A refusal, returned or thrown, declares that this attempt changed nothing, and rolls the saga back at once. Any
   * other failure may have left an effect, also a refusal that escapes from another call, so the step is compensated. The result is stored, at most 16_384 characters.
   */
  readonly run: (input: Input, context: StepContext<Results>) => Answer<Result>
  /**
   * Undoes the step. Omit it if there is nothing to undo. It can be called for a step that ran in part, never ran or is
   * still running, so the late `run` must be rejected, as `participant` does. Errors are retried up to `retry.parkAfter`
   * times. A refusal parks the saga.
   */
  readonly compensate?: (input: Input, context: CompensateContext<Results, Stored>) => unknown
  /**
   * Marks the point of no return: once this step has or may have taken effect, the saga only goes forward. Only a refusal
   * rolls it back. A saga has at most one pivot, without `compensate`.
   * @defaultValue false
   */
  readonly pivot?: boolean
  /**
   * For a pivot: declares that a refusal also proves that no attempt took effect or ever will, as with `participant`. A remote
   * `branch` says so itself. Otherwise a refusal parks the saga if it escapes from another call, or follows a failed attempt.
   * @defaultValue false
   */
  readonly refusalIsFinal?: boolean
  /**
   * Time limit of one attempt of `run` or `compensate`. After it the outcome is unknown. 1 to 86_400_000.
   * @defaultValue 30_000
   */
  readonly timeoutMs?: number
  /**
   * Failed attempts before the saga rolls back or, from the pivot on, is parked. 1 to 1_000.
   * @defaultValue 5, and 30 from the pivot on
   */
  readonly attemptsMax?: number
  /** The backoff between attempts. */
  readonly retry?: StepRetry
}

type CallOptions = Omit<SagaStep<never, never, never>, 'run' | 'compensate'>

/** A step in another service. It gets `action` and, in a rollback, `compensate`. */
export interface RemoteSagaStep<Input, Results, Sent, Result> extends CallOptions {
  readonly remote: RemoteBranch<Sent, Result>
  /**
   * Derives the request body. It is stored, so every attempt and the compensation send the same one.
   * @defaultValue the input of the saga
   */
  readonly input?: (input: Input, context: { readonly results: Results }) => NoInfer<Sent>
}

/** The options of `each`. Time limits and attempts apply to each item. */
export interface SagaItems<Input, Results, Item> extends Omit<CallOptions, 'pivot'> {
  /** Computes the list, which may be empty. It is stored before the first item starts. */
  readonly items: (input: Input, context: { readonly results: Results }) => Answer<readonly Item[]>
  /**
   * How many items run, or are compensated, at a time. A higher value is faster, but gives up their order. 1 to 100.
   * @defaultValue 1
   */
  readonly concurrency?: number
}

/** As in `SagaStep`, for one item. Each item has its own `id`. */
export interface SagaItemHandlers<Item, Results, Result, Stored> {
  readonly run: (
    item: Item,
    context: StepContext<Results> & { readonly index: number },
  ) => Answer<Result>
  readonly compensate?: (
    item: Item,
    context: CompensateContext<Results, Stored> & { readonly index: number },
  ) => unknown
}

/** Exponential backoff with full jitter, for a step and its compensation. A Holdfast error with `details.retryAfterMs` extends it. */
export interface StepRetry {
  /** The same as `attemptsMax` of the step, which wins. */
  readonly attemptsMax?: number
  /**
   * Failures of a compensation, or of a step from the pivot on, before the saga is parked. 1 to 100_000.
   * @defaultValue 30
   */
  readonly parkAfter?: number
  /**
   * Upper bound of the first delay. It doubles after each failure. 1 to 3_600_000.
   * @defaultValue 100
   */
  readonly baseMs?: number
  /**
   * Upper bound of the backoff. `baseMs` to 86_400_000.
   * @defaultValue 30_000
   */
  readonly capMs?: number
}

export interface StepContext<Results> extends Required<Waiting> {
  /** The same for every attempt of this step, and for its compensation, confirm or cancel. A `participant` pairs them by it. */
  readonly id: string
  /** For calls of other systems. The same for every attempt, but different for `run` and `compensate`, and for `try`, `confirm` and `cancel`. */
  readonly idempotencyKey: string
  /** The number of this attempt, from 1. */
  readonly attempt: number
  /** The results of earlier steps, by name. Each call gets a copy. */
  readonly results: Results
}

export interface CompensateContext<Results, Result> extends StepContext<Results> {
  /** What `run` returned. Absent if its outcome is unknown. */
  readonly result?: Result
}
