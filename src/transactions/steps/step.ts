/**
 * A saga step as its author writes it and as the engine calls it. TCC and the commit protocols share its context.
 */
import type { Refusal } from '../../errors.ts'
import type { Waiting } from '../../ports/node.ts'
import type { AsJson, Codec } from '../../ports/values/codec.ts'

export type With<Results, Name extends string, Result> = Results & {
  readonly [Key in Name]: Result
}

export type Answer<Result> = Result | Refusal | Promise<Result | Refusal>

/** A result as later steps get it. Without a codec it is JSON, and `undefined` is `null`. */
export type StoredResult<Result, Chosen = undefined> = [Chosen] extends [Codec]
  ? Result
  : unknown extends Result
    ? Result
    : Result extends undefined
      ? null
      : AsJson<Result>

export interface SagaStep<Input, Results, Result, Stored = Result> {
  /**
   * May run more than once for one saga, even concurrently on two machines: make it idempotent by `id`.
   *
   * A refusal, returned or thrown, declares that this attempt changed nothing, and rolls the saga back at once. Any
   * other failure may have left an effect, so the step is compensated. The result is stored, at most 16_384 characters.
   */
  readonly run: (input: Input, context: StepContext<Results>) => Answer<Result>
  /**
   * Undoes the step. Absent: there is nothing to undo. It may be called for a step that ran only in part, never ran, or
   * runs later: then the late original must be refused, as `participant` does. It is retried until it succeeds. A refusal
   * is a failure, and parks the saga.
   */
  readonly compensate?: (input: Input, context: CompensateContext<Results, Stored>) => unknown
  /**
   * The point of no return: once this step is done, or may be, the saga only goes forward. Only a refusal rolls it back.
   * At most one step, without `compensate`.
   */
  readonly pivot?: boolean
  /**
   * For a pivot: a refusal also proves that no earlier attempt took effect or ever will, as with `participant` or a payment
   * API with idempotency keys. Default `false`: a refusal after a failed attempt or a crash parks the saga.
   */
  readonly refusalIsFinal?: boolean
  /** Time limit of one attempt; then its outcome is unknown. 1 to 86_400_000. Default 30_000. */
  readonly timeoutMs?: number
  /**
   * Failed attempts before the saga rolls back or, from the pivot on, is parked. 1 to 1_000. Default 5, and 30 from the
   * pivot on.
   */
  readonly attemptsMax?: number
  readonly retry?: StepRetry
}

/** Exponential backoff with full jitter, for a step and its compensation. */
export interface StepRetry {
  /** The same as `attemptsMax` of the step, which wins. */
  readonly attemptsMax?: number
  /** Failures of a compensation, or of a step from the pivot on, before the saga is parked. 1 to 100_000. Default 30. */
  readonly parkAfter?: number
  /** First pause. 1 to 3_600_000. Default 100. */
  readonly baseMs?: number
  /** Longest pause. Default 30_000. */
  readonly capMs?: number
}

export interface StepContext<Results> extends Required<Waiting> {
  /** The same for every attempt of this step, and for its compensation: use it as the idempotency key. */
  readonly id: string
  /** 1 at first. */
  readonly attempt: number
  /** Of the steps before. Each call gets a copy. */
  readonly results: Results
}

export interface CompensateContext<Results, Result> extends StepContext<Results> {
  /** What `run` returned. Absent if its outcome is unknown. */
  readonly result?: Result
}
