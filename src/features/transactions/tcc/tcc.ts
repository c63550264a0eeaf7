/**
 * TCC (try, confirm, cancel): every step reserves what it needs; then all reservations are confirmed, or all are
 * cancelled. No lock is held between the calls, and others see the reservations.
 *
 * After P. Helland, *Life beyond Distributed Transactions* (2007).
 */

import { requireBoolean, requireHandler, requireInteger } from '../../../core/options/arguments.ts'
import { withDefault } from '../../../core/options/defaults.ts'
import type { LastResort } from '../../../core/options/last-overload.ts'
import { optionNames } from '../../../core/options/option-names.ts'
import type { DurableTransaction, End } from '../../../core/ports/durable.ts'
import type { HoldfastNode } from '../../../core/ports/node.ts'
import { requireRetention } from '../../../core/primitives/decision/decision.ts'
import type { AsStored, Codec, IfConcrete } from '../../../core/values/codec.ts'
import type { Schema, SchemaInput, SchemaOutput } from '../../../core/values/schema.ts'
import { defineCoordinated } from '../coordinator/definition.ts'
import type { OperatorActions } from '../coordinator/operator.ts'
import type { CommitProtocol } from '../coordinator/protocol.ts'
import { callMsDefault } from '../coordinator/round.ts'
import type { ItemOptions, RemoteCommitStep, RemoteOptions } from '../coordinator/step-types.ts'
import { type JoinOptions, withJoins } from '../joins/join-options.ts'
import type { HttpEndpoint } from '../remote/endpoint.ts'
import type { Answer, StepContext, StoredResult, With, Without } from '../steps/step.ts'
import { type RetainedOptions, retainedOptionNames } from '../steps/transaction-options.ts'
import { type TccHandlers, tccParticipants } from './tcc-participants.ts'

/** `Input` is what `run` takes, `Seen` is what the steps get, and `Chosen` is the type of the option `codec`. */
export interface Tcc<Input, Results, Seen = Input, Chosen = undefined>
  extends DurableTransaction<Input, End<Results>>,
    HttpEndpoint,
    OperatorActions {
  /** Adds a step that another service performs. */
  step<Name extends string, Sent, Result, Parallel extends boolean = false>(
    name: Name,
    step: RemoteCommitStep<Seen, Earlier<Results, Parallel>, Sent, Result> & {
      readonly parallel?: Parallel
    },
  ): Tcc<Input, With<Results, Name, Result | undefined>, Seen, Chosen>
  /** Adds a step at the end; at most 12. */
  step<Name extends string, Result, Parallel extends boolean = false>(
    name: Name,
    step: TccStep<Seen, Results, Result, Parallel, StoredResult<Result, Chosen>> &
      IfConcrete<Result>,
  ): Tcc<Input, With<Results, Name, StoredResult<Result, Chosen>>, Seen, Chosen>
  /** In generic code, where the stored form of `Result` is not known. */
  step<Name extends string, Result, Parallel extends boolean = false>(
    name: Name,
    step: TccStep<Seen, Results, Result, Parallel>,
  ): Tcc<Input, With<Results, Name, Result>, Seen, Chosen>
  /** Adds a step of either kind. The compiler reports mistakes against this last signature. */
  step<Name extends string, Sent, Result, Parallel extends boolean = false>(
    this: LastResort<object>,
    name: Name,
    step:
      | (TccStep<Seen, Results, Result, Parallel> & Without<'remote' | 'input'>)
      | (RemoteCommitStep<Seen, Earlier<Results, Parallel>, Sent, Result> & NoHandlers<Parallel>),
  ): Tcc<Input, With<Results, Name, Result | undefined>, Seen, Chosen>
  /** Adds a step with a remote branch for each item. Its result is an array. */
  each<Name extends string, Item, Result, Parallel extends boolean = false>(
    name: Name,
    step: ItemOptions<Seen, Earlier<Results, Parallel>, NoInfer<Item>> &
      RemoteOptions<Item, Result> &
      NoHandlers<Parallel>,
  ): Tcc<Input, With<Results, Name, (Result | undefined)[]>, Seen, Chosen>
  /** Adds a step with a branch for each item. The handlers get the item, and its `index` in the context. */
  each<Name extends string, Item, Result, Parallel extends boolean = false>(
    name: Name,
    step: ItemOptions<Seen, Earlier<Results, Parallel>, Item> &
      ItemStep<Item, Results, Result, Parallel, Chosen>,
  ): Tcc<Input, With<Results, Name, StoredResult<Result, Chosen>[]>, Seen, Chosen>
  /** Adds a step of either kind for each item. The compiler reports mistakes against this last signature. */
  each<Name extends string, Item, Result, Parallel extends boolean = false>(
    this: LastResort<object>,
    name: Name,
    step: ItemOptions<Seen, Earlier<Results, Parallel>, Item> &
      (
        | (ItemStep<Item, Results, Result, Parallel, Chosen> & Without<'remote'>)
        | (RemoteOptions<Item, Result> & NoHandlers<Parallel>)
      ),
  ): Tcc<Input, With<Results, Name, (Result | undefined)[]>, Seen, Chosen>
}

type ItemStep<Item, Results, Result, Parallel extends boolean, Chosen> = TccStep<
  StoredResult<Item, Chosen>,
  Results,
  Result,
  Parallel,
  StoredResult<Result, Chosen>,
  { readonly index: number }
>

type NoHandlers<Parallel> = Without<'try' | 'confirm' | 'cancel'> & { readonly parallel?: Parallel }

type Earlier<Results, Parallel> = Parallel extends true ? unknown : Results

/** All three calls get the same `id`: give it to `participant` on the other side. */
export interface TccStep<
  Input,
  Results,
  Result,
  Parallel extends boolean = boolean,
  Stored = Result,
  Extra = unknown,
> {
  /** Makes the reservation. It is called at most once: a refusal, an error or a timeout rolls the transaction back. */
  readonly try: (
    input: Input,
    context: StepContext<Earlier<Results, Parallel>> & Extra,
  ) => Answer<Result>
  /** Makes the reservation final. Errors and refusals are retried, and 30 failures park the transaction. */
  readonly confirm: (
    input: Input,
    context: StepContext<Results> & Extra & { readonly result: NoInfer<Stored> },
  ) => unknown
  /**
   * Releases the reservation, and is retried like `confirm`. It can arrive before its `try` or without one, and then
   * has no `result`. If the `try` returns one later, `cancel` is called again with it.
   */
  readonly cancel: (
    input: Input,
    context: StepContext<Partial<Results>> & Extra & { readonly result?: NoInfer<Stored> },
  ) => unknown
  /**
   * Starts the `try` at once, without the results of earlier steps.
   * @defaultValue false
   */
  readonly parallel?: Parallel
  /**
   * Time limit of one call. 1 to 86_400_000.
   * @defaultValue 30_000
   */
  readonly timeoutMs?: number
}

type Step = TccHandlers & { readonly timeoutMs?: number }

const names = {
  options: withJoins(retainedOptionNames),
  remote: optionNames<RemoteCommitStep<never, never, never, never> & { parallel: boolean }>({
    remote: true,
    input: true,
    parallel: true,
    timeoutMs: true,
  }),
  step: optionNames<Step>(
    { try: true, confirm: true, cancel: true, parallel: true, timeoutMs: true },
    { run: 'try', compensate: 'cancel' },
  ),
}

/**
 * Defines a TCC (try, confirm, cancel) transaction: every step reserves, and then all reservations are confirmed or all
 * are cancelled. If the process crashes, another one finishes. `confirm` and `cancel` must be idempotent.
 *
 * Add all steps before `node.start()` or the first run. Several versions can be defined together, and new runs use the
 * highest.
 *
 * @example
 * const book = tcc<typeof order>(node, 'book', { version: 1 }).step('stock', {
 *   try: (order, { id }) => reserve(order, id),
 *   confirm: (order) => ship(order),
 *   cancel: (order, { id }) => release(order, id),
 * })
 * const end = await book.run(order, { id: order.id })
 */
export function tcc<Given extends Schema<unknown>, Chosen extends Codec | undefined = undefined>(
  node: HoldfastNode,
  name: string,
  options: Omit<Partial<RetainedOptions<unknown>>, 'input' | 'codec'> &
    JoinOptions & {
      readonly input: Given & IfConcrete<SchemaOutput<Given>>
      readonly codec?: Chosen
    },
): Tcc<SchemaInput<Given>, Record<never, never>, SchemaOutput<Given>, Chosen>
/**
 * Defines a TCC (try, confirm, cancel) transaction: every step reserves, and then all reservations are confirmed or all
 * are cancelled. If the process crashes, another one finishes. `confirm` and `cancel` must be idempotent.
 */
export function tcc<Input = unknown>(
  node: HoldfastNode,
  name: string,
  options: Partial<RetainedOptions<Input>> & JoinOptions & { readonly codec: Codec },
): Tcc<Input, Record<never, never>, Input, Codec>
/**
 * Defines a TCC (try, confirm, cancel) transaction: every step reserves, and then all reservations are confirmed or all
 * are cancelled. If the process crashes, another one finishes. `confirm` and `cancel` must be idempotent.
 */
export function tcc<Input = unknown>(
  node: HoldfastNode,
  name: string & IfConcrete<Input>,
  options?: Partial<RetainedOptions<Input>> & JoinOptions & { readonly input?: never },
): Tcc<Input, Record<never, never>, AsStored<Input>>
/**
 * Defines a TCC (try, confirm, cancel) transaction: every step reserves, and then all reservations are confirmed or all
 * are cancelled. If the process crashes, another one finishes. `confirm` and `cancel` must be idempotent.
 */
export function tcc<Input = unknown>(
  node: HoldfastNode,
  name: string,
  options?: Partial<RetainedOptions<Input>> & JoinOptions,
): Tcc<Input, Record<never, never>>
export function tcc(
  node: HoldfastNode,
  name: string,
  given?: Partial<RetainedOptions<unknown>>,
): unknown {
  const options = withDefault(given, 'version', 1)
  requireRetention('of a TCC', options?.retainMs)
  return defineCoordinated(node, { protocolName: 'TCC', name, options, names }, () =>
    tccProtocol(options.retainMs),
  )
}

function tccProtocol(retainMs: number | undefined): CommitProtocol<Step & { remote?: unknown }> {
  const steps: Step[] = []
  return {
    retainMs,
    add(subject, step) {
      const { parallel = false, timeoutMs = callMsDefault } = step
      for (const phase of ['try', 'confirm', 'cancel'] as const)
        if (step.remote === undefined) requireHandler(`${phase} of ${subject}`, step[phase])
      requireBoolean(`parallel of ${subject}`, parallel)
      requireInteger(`timeoutMs of ${subject}`, timeoutMs, 1, 86_400_000)
      steps.push(step)
      return timeoutMs
    },
    participants: (round) => tccParticipants(steps, round),
  }
}
