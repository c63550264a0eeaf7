/**
 * A saga is a long-running transaction of steps with compensations, which another process finishes after a crash. Others see
 * each step as soon as it is done. `engine.ts` states the guarantees.
 *
 * After H. Garcia-Molina and K. Salem, *Sagas* (1987).
 */

import { InvalidArgumentError, type Refusal } from '../../../core/errors/errors.ts'
import { requireNode, requireObject, shownValue } from '../../../core/options/arguments.ts'
import { withDefault } from '../../../core/options/defaults.ts'
import type { LastResort } from '../../../core/options/last-overload.ts'
import type { Durable, DurableTransaction, End } from '../../../core/ports/durable.ts'
import type { HoldfastNode } from '../../../core/ports/node.ts'
import type { RemoteBranch } from '../../../core/primitives/remote-branch/types.ts'
import { processWide } from '../../../core/runtime/modules/process-wide.ts'
import type { AsStored, Codec, IfConcrete } from '../../../core/values/codec.ts'
import type { Schema, SchemaInput, SchemaOutput } from '../../../core/values/schema.ts'
import { claimName } from '../host/node-part.ts'
import type {
  RemoteSagaStep,
  SagaItemHandlers,
  SagaItems,
  SagaStep,
  StoredResult,
  With,
  Without,
} from '../steps/step.ts'
import type { RetainedOptions } from '../steps/transaction-options.ts'
import { defineSaga, type NestedOptions } from './definition.ts'
import { type DefinedSaga, sagasOf } from './engine.ts'
import { createSagaMethods } from './methods.ts'

/** `Input` is what `run` takes, `Seen` is what the steps get, and `Chosen` is the type of the option `codec`. */
export interface Saga<Input, Results, Seen = Input, Chosen = undefined>
  extends DurableTransaction<Input, End<Results>, End<Partial<Results>>> {
  /** For operators: retries the step at which the transaction is parked. Returns `false` if it is not parked. */
  retry(id: string): Promise<boolean>
  /** For operators: retries all parked sagas of this name now, and returns how many there were. */
  retryAll(): Promise<number>
  /**
   * For operators: continues as if the parked step had succeeded, after you have done its work by hand. Returns `false` if
   * it is not parked, or is parked at another `step` than the one you name. Like `rollBack` and `force`, it waits up to a
   * minute for an attempt that is running.
   */
  skip(id: string, step?: string): Promise<boolean>
  /**
   * For operators: rolls back a saga that is parked at its pivot, after you have verified that the pivot did not take effect.
   * `false`: it is not parked there.
   */
  rollBack(id: string, reason: string): Promise<boolean>
  /** For operators: ends a parked transaction as `mixed`, without further calls. Returns `false` if it is not parked. */
  force(id: string, reason: string): Promise<boolean>
  /**
   * Appends a step; at most 50.
   * @throws {InvalidArgumentError} the saga is already in use, or the step is not allowed at this position.
   */
  step<Name extends string, Result>(
    name: Name,
    step: SagaStep<Seen, Results, Result, StoredResult<Result, Chosen>> & IfConcrete<Result>,
  ): Saga<Input, With<Results, Name, StoredResult<Result, Chosen>>, Seen, Chosen>
  /** In generic code, where the stored form of `Result` is not known. */
  step<Name extends string, Result>(
    name: Name,
    step: SagaStep<Seen, Results, Result>,
  ): Saga<Input, With<Results, Name, Result>, Seen, Chosen>
  /** Appends a step in another service. Its result is optional, because the response to a repeated request may lack it. */
  step<Name extends string, Sent, Result>(
    name: Name,
    step: RemoteSagaStep<Seen, Results, Sent, Result> & InputIfNeeded<Seen, Sent>,
  ): Saga<Input, With<Results, Name, Result | undefined>, Seen, Chosen>
  /** Adds the steps of another saga. They are undone with this one, and their pivot is the pivot of this one. */
  step<Name extends string, Inner, Result>(
    name: Name,
    step: NestedSaga<Seen, Results, Inner, Result>,
  ): Saga<Input, With<Results, Name, Result>, Seen, Chosen>
  /** Appends a step of any kind. The compiler reports mistakes against this last signature. */
  step<Name extends string, Sent, Result>(
    this: LastResort<object>,
    name: Name,
    step:
      | (SagaStep<Seen, Results, Result> & Without<'remote' | 'saga' | 'input'>)
      | (RemoteSagaStep<Seen, Results, Sent, Result> &
          InputIfNeeded<Seen, Sent> &
          Without<'run' | 'compensate' | 'saga'>)
      | (NestedSaga<Seen, Results, Sent, Result> &
          Without<'remote' | keyof SagaStep<never, never, never>>),
  ): Saga<Input, With<Results, Name, Result | undefined>, Seen, Chosen>
  /** Appends a step that runs for each item of a list, and compensates them in reverse order. Its result is an array. */
  each<Name extends string, Item, Result>(
    name: Name,
    step: SagaItems<Seen, Results, Item> &
      SagaItemHandlers<StoredResult<Item, Chosen>, Results, Result, StoredResult<Result, Chosen>>,
  ): Saga<Input, With<Results, Name, StoredResult<Result, Chosen>[]>, Seen, Chosen>
  /** Appends a step that sends each item of a list to another service. */
  each<Name extends string, Item, Result>(
    name: Name,
    step: SagaItems<Seen, Results, NoInfer<Item>> & RemoteItems<Item, Result>,
  ): Saga<Input, With<Results, Name, (Result | undefined)[]>, Seen, Chosen>
  /** Appends a step of either kind for each item. The compiler reports mistakes against this last signature. */
  each<Name extends string, Item, Result>(
    this: LastResort<object>,
    name: Name,
    step: SagaItems<Seen, Results, Item> &
      (
        | (SagaItemHandlers<
            StoredResult<Item, Chosen>,
            Results,
            Result,
            StoredResult<Result, Chosen>
          > &
            Without<'remote'>)
        | RemoteItems<Item, Result>
      ),
  ): Saga<Input, With<Results, Name, (Result | undefined)[]>, Seen, Chosen>
  /**
   * Appends 2 or more branches that run concurrently, each a step or a nested saga, without a pivot. The next step waits
   * for all of them. If one fails, calls in flight finish first, and then the steps are compensated one at a time.
   */
  parallel<Branches extends Readonly<Record<string, Branch<Seen, Results>>>>(
    branches: Branches & NoInfer<RemoteInputs<Branches, Seen>>,
  ): Saga<
    Input,
    Results & { readonly [Name in keyof Branches]: ResultOf<Branches[Name], Chosen> },
    Seen,
    Chosen
  >
}

type RemoteItems<Item, Result> = { readonly remote: RemoteBranch<Item, Result> } & Without<
  'run' | 'compensate'
>

type InputIfNeeded<Seen, Sent> = [Seen] extends [NoInfer<Sent>]
  ? unknown
  : { readonly input: unknown }

export interface NestedSaga<Input, Results, Inner, Result> {
  /** What `saga()` returns, without a `timeoutMs`. If its steps change, raise the `version` of the outer saga, too. */
  readonly saga: Durable<Inner, End<Result>>
  /**
   * Derives the nested saga's input. It runs before every call of a nested step, so it must be pure.
   * @defaultValue the input of the outer saga
   */
  readonly input?: (input: Input, context: { readonly results: Results }) => NoInfer<Inner>
}

export type Branch<Input, Results> =
  | SagaStep<Input, Results, unknown>
  | (Omit<RemoteSagaStep<Input, Results, unknown, unknown>, 'remote'> & {
      readonly remote: RemoteBranch<never>
    })
  | NestedSaga<Input, Results, unknown, unknown>

/** Requires each remote branch to accept what its step sends. An inline one without types is inferred as `never`. */
type RemoteInputs<Branches, Input> = {
  readonly [Name in keyof Branches]: Branches[Name] extends {
    readonly remote: RemoteBranch<infer Taken>
  }
    ? [Taken] extends [never]
      ? unknown
      : { readonly remote: RemoteBranch<SentBy<Branches[Name], Input>> }
    : unknown
}

type SentBy<Step, Input> = Step extends { readonly input: (...values: never[]) => infer Sent }
  ? Exclude<Awaited<Sent>, Refusal>
  : 'input' extends keyof Step
    ? never
    : Input

type ResultOf<Step, Chosen> = Step extends { readonly saga: Durable<never, End<infer Result>> }
  ? Result
  : Step extends { readonly run: (...values: never[]) => infer Result }
    ? StoredResult<Exclude<Awaited<Result>, Refusal>, Chosen>
    : Step extends { readonly remote: RemoteBranch<never, infer Result> }
      ? Result | undefined
      : never

type None = Record<never, never>

/**
 * Defines a saga: durable steps that all complete or are compensated in reverse order. If the process crashes, another one
 * continues. A step can run more than once, so make it idempotent by its `id`.
 *
 * Add all steps before `node.start()` or the first run. Several versions can be defined together, and new runs use the
 * highest.
 *
 * @example
 * const placeOrder = saga<typeof order>(node, 'place-order', { version: 1 })
 *   .step('stock', { run: (order, { id }) => reserve(order, id), compensate: (order, { id }) => release(order, id) })
 *   .step('payment', { run: (order, { id }) => charge(order, id), pivot: true })
 * const end = await placeOrder.run(order, { id: order.id })
 */
export function saga<Given extends Schema<unknown>, Chosen extends Codec | undefined = undefined>(
  node: HoldfastNode,
  name: string,
  options: Omit<Partial<RetainedOptions<unknown>>, 'input' | 'codec'> & {
    readonly input: Given & IfConcrete<SchemaOutput<Given>>
    readonly codec?: Chosen
  },
): Saga<SchemaInput<Given>, None, SchemaOutput<Given>, Chosen>
/**
 * Defines a saga: durable steps that all complete or are compensated in reverse order. If the process crashes, another one
 * continues. A step can run more than once, so make it idempotent by its `id`.
 */
export function saga<Input = unknown>(
  node: HoldfastNode,
  name: string,
  options: Partial<RetainedOptions<Input>> & { readonly codec: Codec },
): Saga<Input, None, Input, Codec>
/**
 * Defines a saga: durable steps that all complete or are compensated in reverse order. If the process crashes, another one
 * continues. A step can run more than once, so make it idempotent by its `id`.
 */
export function saga<Input = unknown>(
  node: HoldfastNode,
  name: string & IfConcrete<Input>,
  options?: Partial<RetainedOptions<Input>> & { readonly input?: never },
): Saga<Input, None, AsStored<Input>>
/**
 * Defines a saga: durable steps that all complete or are compensated in reverse order. If the process crashes, another one
 * continues. A step can run more than once, so make it idempotent by its `id`.
 */
export function saga<Input = unknown>(
  node: HoldfastNode,
  name: string,
  options?: Partial<RetainedOptions<Input>>,
): Saga<Input, None>
/** Defines a saga. `Parameters<typeof saga>` reads this signature. */
export function saga<Input = unknown>(
  node: HoldfastNode,
  name: string,
  options: RetainedOptions<Input>,
): Saga<Input, None>
export function saga(
  node: HoldfastNode,
  name: string,
  given?: Partial<RetainedOptions<unknown>>,
): unknown {
  const options = withDefault(given, 'version', 1)
  requireNode(node)
  const plan: Definition = defineSaga(name, options, node)
  const { version } = plan
  const defined: DefinedSaga = { protocolName: 'saga', name, version, plan, isComplete: false }
  const part = sagasOf(node)
  claimName(node, name, 'saga')
  part.define(defined)
  let isNested = false
  function extend(what: string, next: (plan: Definition) => Definition): object {
    if (defined.isComplete || isNested) {
      const since = isNested ? 'another saga has nested it' : "the node's start or its first run"
      throw new InvalidArgumentError(
        `cannot add ${what} to saga "${name}" after ${since}; add all steps first`,
      )
    }
    defined.plan = next(defined.plan)
    return instance
  }
  const instance = {
    ...createSagaMethods(node, defined),
    step: (stepName: string, step: object) =>
      extend(`step "${stepName}"`, (plan) => plan.step(stepName, toStepOptions(step))),
    each: (stepName: string, step: object) =>
      extend(`step "${stepName}"`, (plan) => plan.each(stepName, step)),
    parallel(branches: Readonly<Record<string, object>>) {
      requireObject('branches', branches)
      const entries = Object.entries(branches).map(([branch, step]) => [
        branch,
        toStepOptions(step),
      ])
      return extend('branches', (plan) => plan.parallel(Object.fromEntries(entries)))
    },
  }
  freezers.set(instance, () => {
    isNested = true
    return defined.plan
  })
  return instance
}

type Definition = DefinedSaga['plan']

/** Maps each saga to a function that freezes its steps and returns its definition, for nesting. */
const freezers = processWide('saga.nestings', () => new WeakMap<object, () => Definition>())

/** The definition validates ordinary steps. */
function toStepOptions(step: object): SagaStep<unknown, unknown, unknown> | NestedOptions {
  requireObject('step', step)
  return 'saga' in step ? toNestedOptions(step) : (step as SagaStep<unknown, unknown, unknown>)
}

function toNestedOptions(step: { readonly saga: unknown }): NestedOptions {
  const other = Object.keys(step).find((key) => key !== 'saga' && key !== 'input')
  if (other !== undefined) {
    throw new InvalidArgumentError(
      `a nested saga has ${shownValue(other)}; expected only saga and input`,
    )
  }
  const definition = freezers.get(step.saga as object)
  if (definition !== undefined) return { ...step, saga: definition() }
  throw new InvalidArgumentError(`saga is ${shownValue(step.saga)}; expected what saga() returns`)
}
