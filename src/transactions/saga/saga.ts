/**
 * Saga: a long transaction of steps, each with a compensation, that another process finishes if this one dies. Others
 * see every step as soon as it is done.
 *
 * After H. Garcia-Molina and K. Salem, *Sagas* (1987). What is promised stands in `contract.ts`.
 */

import {
  CancelledError,
  InvalidArgumentError,
  LimitExceededError,
  OutcomeUnknownError,
  outcomeOf,
  type Refusal,
} from '../../errors.ts'
import {
  requireGiven,
  requireNode,
  requireOptions,
  requireText,
  shownValue,
} from '../../ports/arguments.ts'
import type { BeginOptions, Durable, End } from '../../ports/durable.ts'
import type { HoldfastNode, Waiting } from '../../ports/node.ts'
import { processWide } from '../../runtime/modules/process-wide.ts'
import type { OperatorAnswer, SagaOutcome } from './contract.ts'
import {
  type NestedOptions,
  type RetainedOptions,
  type StepOptions,
  sagaDefinition,
} from './definition.ts'
import { type DefinedSaga, type Definition, sagasOf, storedSagas } from './sagas.ts'
import type { SagaEnd, SagaState } from './state.ts'
import { isCommitted } from './transitions.ts'
import { durableViewOf, endOf, keyOf } from './view.ts'

export interface Saga<Input, Results> extends Durable<Input, End<Results>> {
  /** For operators: lets a saga that is parked try again. `false`: it is not parked. */
  retry(id: string): Promise<boolean>
  /**
   * For operators: lets a saga that is parked go on as if its step were settled, since you have put that right. `false`:
   * it is not parked, or at another `step` than the one you name.
   */
  skip(id: string, step?: string): Promise<boolean>
  /** For operators: ends a saga that is parked as it is, as `mixed`. `false`: it is not parked. */
  force(id: string, reason: string): Promise<boolean>
  /** Adds a step at the end. @throws {InvalidArgumentError} the saga is complete, or it cannot come here. */
  step<Name extends string, Result>(
    name: Name,
    step: SagaStep<Input, Results, Result>,
  ): Saga<Input, With<Results, Name, Result>>
  /** Adds the steps of another saga. They are undone with this one, and their pivot is the pivot of this one. */
  step<Name extends string, Inner, Result>(
    name: Name,
    step: NestedSaga<Input, Results, Inner, Result>,
  ): Saga<Input, With<Results, Name, Result>>
  /**
   * Adds branches that run at the same time, each a step or a nested saga, without a pivot. What follows waits for all
   * of them. If one fails, calls in flight end first; then all are undone, one after the other.
   */
  parallel<Branches extends Readonly<Record<string, Branch<Input, Results>>>>(
    branches: Branches,
  ): Saga<Input, Results & { readonly [Name in keyof Branches]: ResultOf<Branches[Name]> }>
}

export interface NestedSaga<Input, Results, Inner, Result> {
  /** What `saga()` returns, without a `timeoutMs`. If its steps change, raise the `version` of the outer saga, too. */
  readonly saga: Durable<Inner, End<Result>>
  /** Called for each of its calls, so it must be pure. Default: the input of the outer saga. */
  readonly input?: (input: Input, context: { readonly results: Results }) => NoInfer<Inner>
}

export type Branch<Input, Results> =
  | SagaStep<Input, Results, unknown>
  | NestedSaga<Input, Results, unknown, unknown>

type ResultOf<Step> = Step extends { readonly saga: Durable<never, End<infer Result>> }
  ? Result
  : Step extends { readonly run: (...values: never[]) => infer Result }
    ? Exclude<Awaited<Result>, Refusal>
    : never

export type With<Results, Name extends string, Result> = Results & {
  readonly [Key in Name]: Result
}

export type Answer<Result> = Result | Refusal | Promise<Result | Refusal>

export interface SagaStep<Input, Results, Result> {
  /**
   * May run more than once for one saga, at worst at the same time on two machines: let it take effect once per
   * `id`. `return refuse('sold out')` turns the saga back at once. The result is kept as JSON, at most 16_384
   * characters, so later steps see a `Date` as text; a longer one turns the saga back, too.
   */
  readonly run: (input: Input, context: StepContext<Results>) => Answer<Result>
  /**
   * Undoes the step. Absent: there is nothing to undo. It may be called for a step that never ran, or before it
   * runs: then the late original must be refused, as `participant` does. It is repeated until it succeeds.
   */
  readonly compensate?: (input: Input, context: CompensateContext<Results, Result>) => unknown
  /**
   * The point of no return: once this step is done, the rest is repeated until it succeeds. If it surely failed, the
   * saga turns back; while nobody knows, it is repeated. At most one step, without `compensate`.
   */
  readonly pivot?: boolean
  /** How long one attempt may take; then nobody knows its outcome. 1 to 86_400_000. Default 30_000. */
  readonly timeoutMs?: number
  /**
   * Failed attempts before the saga turns back or, where it must go forward, waits for an operator. 1 to 1_000.
   * Default 5, and 30 where it must go forward. A compensation always has 30.
   */
  readonly attemptsMax?: number
}

export interface StepContext<Results> extends Required<Waiting> {
  /** The same for every attempt of this step, and for its compensation: send it along. */
  readonly id: string
  /** 1 at first. */
  readonly attempt: number
  /** Of the steps before. */
  readonly results: Results
}

export interface CompensateContext<Results, Result> extends StepContext<Results> {
  /** What `run` gave. Absent if nobody knows whether it took effect. */
  readonly result?: Result
}

/**
 * Defines a saga. It is complete at `node.start()` or its first run: a later `step` is an error, and so is a second
 * definition of this name and version. Versions stand side by side, and new instances begin on the highest.
 */
export function saga<Input = unknown>(
  node: HoldfastNode,
  name: string,
  options: RetainedOptions<Input>,
): Saga<Input, Record<never, never>> {
  requireNode(node)
  let current = sagaDefinition(name, options) as unknown as Definition
  const defined = sagasOf(node).define(() => current)
  let isNested = false
  function extend(what: string, next: () => Definition): never {
    if (defined.isComplete() || isNested) {
      const since = isNested ? 'another saga has nested it' : "the node's start or its first run"
      throw new InvalidArgumentError(
        `saga "${name}" is complete since ${since}; define ${what} before`,
      )
    }
    current = next()
    return made as never
  }
  const made: Saga<Input, Record<never, never>> = {
    ...verbs(node, defined, () => current),
    step: (stepName: string, step: object) =>
      extend(`step "${stepName}"`, () => current.step(stepName, planned(step))),
    parallel(branches) {
      requireGiven('branches', branches)
      const all = Object.entries(branches).map(([branch, step]) => [branch, planned(step)])
      return extend('branches', () => current.parallel(Object.fromEntries(all)))
    },
  }
  nestings.set(made, () => {
    isNested = true
    return current
  })
  return made
}

/** By saga: completes it, and gives its definition. */
const nestings = processWide('saga.nestings', () => new WeakMap<object, () => Definition>())

type Verbs = Omit<Saga<unknown, Record<never, never>>, 'step' | 'parallel'>

function verbs(node: HoldfastNode, defined: DefinedSaga, current: () => Definition): Verbs {
  const all = sagasOf(node)
  const { name, version } = current()
  const made: Verbs = {
    async run(input, runOptions) {
      requireBegin(runOptions)
      const signal = runOptions?.signal
      if (signal?.aborted)
        throw new CancelledError('aborted before it began', { cause: signal.reason })
      const { id } = await made.begin(input, runOptions)
      return made.wait(id, runOptions).catch((cause: unknown) => {
        if (outcomeOf(cause) === 'invalid') throw cause
        const message = `saga "${name}" with id "${id}" has begun and goes on; wait(id) tells its end`
        throw new OutcomeUnknownError(message, { cause, details: { name, id } })
      })
    },
    async begin(input, runOptions) {
      requireBegin(runOptions)
      const id = runOptions?.id
      return (await defined.working()).begin(input, id === undefined ? {} : { id })
    },
    async wait(id, waiting) {
      requireText('id', id, 200)
      requireOptions('options', waiting)
      const outcome = await (await all.engine()).wait(name, id, waiting?.signal)
      return endOf(outcome as SagaOutcome<Record<never, never>>)
    },
    async find(id) {
      requireText('id', id, 200)
      const found = await (await storedSagas(node)).find<SagaState | null, SagaEnd>(keyOf(name, id))
      return found && durableViewOf(found)
    },
    async cancel(id, reason) {
      requireText('id', id, 200)
      requireText('reason', reason, 500)
      const found = await (await storedSagas(node)).find<SagaState | null, SagaEnd>(keyOf(name, id))
      const state = found?.status === 'open' ? found.state : null
      if (state?.version === version && isCommitted(current(), state)) return false
      return accepted(name, id, await (await all.engine()).cancel(name, id, reason))
    },
    async retry(id) {
      requireText('id', id, 200)
      return accepted(name, id, await (await all.engine()).retry(name, id))
    },
    async skip(id, step) {
      requireText('id', id, 200)
      if (step !== undefined) requireText('step', step, 100)
      return accepted(name, id, await (await all.engine()).skip(name, id, step))
    },
    async force(id, reason) {
      requireText('id', id, 200)
      requireText('reason', reason, 500)
      return accepted(name, id, await (await all.engine()).force(name, id, reason))
    },
  }
  return made
}

/** @throws {LimitExceededError} */
function accepted(name: string, id: string, answer: OperatorAnswer): boolean {
  if (answer !== 'full') return answer === 'asked' || answer === 'done'
  throw new LimitExceededError(`too many requests wait for saga "${name}" with id "${id}"`)
}

/** @throws {InvalidArgumentError} */
function requireBegin(options: BeginOptions | undefined): void {
  requireOptions('options', options)
  const { id } = options ?? {}
  if (id !== undefined) requireText('id', id, 200)
}

type Planned = StepOptions<unknown, unknown, unknown>

/** The step as the engine calls it: with a wider context. What is no step is refused by the definition. */
function planned(step: object): Planned | NestedOptions {
  requireGiven('step', step)
  if ('saga' in step) return nested(step)
  const { run, compensate, attemptsMax, ...rest } = step as SagaStep<unknown, unknown, unknown>
  return {
    ...rest,
    run: typeof run === 'function' ? running(run) : run,
    ...(attemptsMax === undefined ? {} : { retry: { attemptsMax } }),
    ...(compensate === undefined ? {} : { compensate: undoing(compensate) }),
  }
}

function nested(step: { readonly saga: unknown }): NestedOptions {
  const other = Object.keys(step).find((key) => key !== 'saga' && key !== 'input')
  if (other !== undefined) {
    throw new InvalidArgumentError(
      `a nested saga has ${shownValue(other)}; expected only saga and input`,
    )
  }
  const definition = nestings.get(step.saga as object)
  if (definition !== undefined) return { ...step, saga: definition() }
  throw new InvalidArgumentError(`saga is ${shownValue(step.saga)}; expected what saga() returns`)
}

function running(run: SagaStep<unknown, unknown, unknown>['run']): Planned['run'] {
  return (input, context) => run(input, new AuthorContext(context, context.key))
}

type Undo = NonNullable<Planned['compensate']>

function undoing(compensate: NonNullable<SagaStep<unknown, unknown, unknown>['compensate']>): Undo {
  if (typeof compensate !== 'function') return compensate
  return (input, context) => {
    const own = new AuthorContext(context, context.originalKey)
    return compensate(input, 'result' in context ? { ...own, result: context.result } : own)
  }
}

type Inner = Parameters<Planned['run']>[1]

/** What the author of a step sees. Its `signal` is a property like any other, but made only for those who look. */
class AuthorContext implements StepContext<unknown> {
  static readonly #signal = {
    enumerable: true,
    get(this: AuthorContext): AbortSignal {
      return this.#inner.signal
    },
  }
  readonly id: string
  readonly attempt: number
  readonly results: unknown
  declare readonly signal: AbortSignal
  readonly #inner: Inner

  constructor(inner: Inner, id: string) {
    this.id = id
    this.attempt = inner.attempt
    this.results = inner.results
    this.#inner = inner
    Object.defineProperty(this, 'signal', AuthorContext.#signal)
  }
}
