/**
 * A saga is a sequence of steps with optional compensations. Steps before the *pivot* can be rolled back; after it the saga
 * only goes forward. The order is validated here, at definition time, before any step has had an effect.
 *
 * After H. Garcia-Molina and K. Salem, *Sagas* (1987). The names of the three kinds of step are from C. Richardson,
 * *Microservices Patterns*, chapter 4.
 */

import { InvalidArgumentError } from '../../../core/errors/errors.ts'
import { silentObserver } from '../../../core/observability/observer.ts'
import {
  requireBoolean,
  requireFunction,
  requireInteger,
  requireOptions,
  requireText,
  shownValue,
} from '../../../core/options/arguments.ts'
import { requireCompensationName } from '../../../core/options/compensation-name.ts'
import type { MisuseContext } from '../../../core/options/misuse.ts'
import { checkOptionNames, optionNames } from '../../../core/options/option-names.ts'
import { requireRetention } from '../../../core/primitives/decision/decision.ts'
import { type Codec, requireCodec } from '../../../core/values/codec.ts'
import type { Schema } from '../../../core/values/schema.ts'
import { createSerializer, type Serializer } from '../../../core/values/serializer.ts'
import { parkedRetryMsDefault } from '../host/parking.ts'
import type { SagaStep, StepRetry } from '../steps/step.ts'
import {
  type RetainedOptions,
  requireName,
  requireTransaction,
  retainedOptionNames,
} from '../steps/transaction-options.ts'
import {
  planTarget,
  type StepOptions,
  type StepTarget,
  stepOptionNames,
} from './calls/step-target.ts'

/**
 * `compensatable`: can be undone, or needs no undoing. `pivot`: the point of no return; at most one.
 * `retriable`: cannot fail for reasons of business, only take long; never undone.
 */
export type StepKind = 'compensatable' | 'pivot' | 'retriable'

export interface SagaDefinition<Input, Results> extends SagaPlan {
  /** For types only. */
  readonly input?: Schema<Input>
  /** Adds a step at the end. @throws {InvalidArgumentError} it cannot come here. */
  step<Name extends string, Result>(
    name: Name,
    options: Branch<Input, Results, Result>,
  ): SagaDefinition<Input, Results & { readonly [K in Name]: Result }>
  /** Adds a step that runs once for each item. @throws {InvalidArgumentError} */
  each(name: string, options: object): SagaDefinition<Input, Results>
  /** Adds branches that run at the same time. @throws {InvalidArgumentError} */
  parallel(
    branches: Readonly<Record<string, Branch<Input, Results>>>,
  ): SagaDefinition<Input, Results>
}

export type Branch<Input, Results, Result = unknown> =
  SagaStep<Input, Results, Result> | NestedOptions

/** The steps of another saga become steps of this one, named `outer:inner`. See docs/internals/design/transactions.md. */
export interface NestedOptions {
  readonly saga: SagaPlan
  readonly input?: (input: unknown, context: { readonly results: unknown }) => unknown
}

/** The untyped form of a definition, which the engine runs. */
export interface SagaPlan {
  readonly name: string
  readonly version: number
  readonly timeoutMs: number | undefined
  /** `undefined` means the engine's default. */
  readonly concurrency: number | undefined
  readonly ttlMs: number | undefined
  readonly retainMs?: number | undefined
  readonly parkedRetryMs: number
  readonly input?: Schema<unknown>
  readonly inputValues: Serializer
  readonly steps: readonly PlannedStep[]
  /** Stored with each instance, to detect a change without a new version. See `SagaState.shape`. */
  readonly shape: string
}

export interface PlannedStep extends StepTarget {
  readonly name: string
  readonly kind: StepKind
  /** The steps that may run at the same time. Absent outside of parallel branches. */
  readonly parallelWith?: readonly string[]
  /** The nested sagas that it belongs to, the outermost first. */
  readonly scopes?: readonly Scope[]
  readonly timeoutMs: number
  readonly retry: Required<StepRetry>
  readonly refusalIsFinal: boolean
  readonly resultValues: Serializer
  /** For its items or its derived input. */
  readonly inputValues?: Serializer
}

/** A nested saga, whose steps see their own input and results. */
export interface Scope {
  readonly name: string
  readonly subject: string
  readonly input: NonNullable<NestedOptions['input']>
  readonly schema: Schema<unknown> | undefined
}

interface Draft extends SagaPlan {
  readonly context: MisuseContext
  readonly codec: Codec | undefined
}

const stepsMax = 50
const dayMs = 86_400_000
const retryNames = optionNames<StepRetry>(
  { attemptsMax: true, parkAfter: true, baseMs: true, capMs: true },
  { maximumAttempts: 'attemptsMax', initialInterval: 'baseMs', maximumInterval: 'capMs' },
)

/** @throws {InvalidArgumentError} */
export function defineSaga<Input = unknown>(
  name: string,
  options: RetainedOptions<Input>,
  context: MisuseContext = { observer: silentObserver },
): SagaDefinition<Input, Record<never, never>> {
  requireTransaction('saga', name, options)
  checkOptionNames(context, `saga "${name}"`, options, retainedOptionNames)
  const { version, timeoutMs, concurrency, ttlMs, retainMs, input, codec } = options
  requireRetention(`of the saga "${name}"`, retainMs)
  requireCodec(`codec of the saga "${name}"`, codec)
  const schema = input === undefined ? {} : { input }
  const inputValues = createSerializer(`input of saga "${name}"`, codec)
  const { parkedRetryMs = parkedRetryMsDefault } = options
  const settings = { name, version, timeoutMs, concurrency, ttlMs, retainMs, context, codec }
  return withSteps({ ...settings, ...schema, parkedRetryMs, inputValues, steps: [], shape: '' }, [])
}

export function shapeLetter({ kind, compensate }: PlannedStep): string {
  if (kind === 'compensatable') return compensate === undefined ? 'n' : 'c'
  return kind === 'pivot' ? 'p' : 'r'
}

export function kindOfLetter(letter: string | undefined): StepKind {
  if (letter === 'p') return 'pivot'
  return letter === 'r' ? 'retriable' : 'compensatable'
}

function withSteps<Input, Results>(
  before: Draft,
  added: readonly PlannedStep[],
): SagaDefinition<Input, Results> {
  const steps = [...before.steps, ...added]
  const plan = { ...before, steps, shape: steps.map(shapeLetter).join('') }
  return {
    ...(plan as SagaPlan & { readonly input?: Schema<Input> }),
    step: (name, options) => withSteps(plan, planSteps(plan, name, options)),
    each: (name, options) => withSteps(plan, planSteps(plan, name, options, true)),
    parallel: (branches) => withSteps(plan, planParallel(plan, branches)),
  }
}

function planSteps(
  plan: Draft,
  name: string,
  options: object,
  isEach = false,
): readonly PlannedStep[] {
  requireName(`name of a step of saga "${plan.name}"`, name)
  const subject = `step "${name}" of saga "${plan.name}"`
  if (plan.steps.some((step) => step.name.split(':')[0] === name))
    throwInvalid(`${subject} is defined twice`)
  const isNested = !isEach && (options as Partial<NestedOptions> | undefined)?.saga !== undefined
  const added = isNested
    ? planNested(plan, name, options as NestedOptions)
    : [planStep(plan, name, options as StepOptions, isEach)]
  if (plan.steps.length + added.length > stepsMax)
    throwInvalid(`${subject} exceeds the limit; expected at most ${stepsMax} steps`)
  return added
}

function planParallel(
  plan: Draft,
  branches: Readonly<Record<string, object>>,
): readonly PlannedStep[] {
  requireInteger(
    `number of branches of saga "${plan.name}"`,
    Object.keys(branches).length,
    2,
    stepsMax,
  )
  const all: (readonly PlannedStep[])[] = []
  for (const [name, options] of Object.entries(branches)) {
    const steps = planSteps({ ...plan, steps: [...plan.steps, ...all.flat()] }, name, options)
    if (hasPivot(steps)) {
      throwInvalid(
        `branch "${name}" of saga "${plan.name}" has a pivot; expected it before or after the branches`,
      )
    }
    all.push(steps)
  }
  return all.flatMap((branch) => {
    const others = all.flatMap((steps) => (steps === branch ? [] : steps.map(({ name }) => name)))
    return branch.map((step) => ({
      ...step,
      parallelWith: [...(step.parallelWith ?? []), ...others],
    }))
  })
}

function planNested(
  outer: SagaPlan,
  name: string,
  { saga, input = (same) => same }: NestedOptions,
): readonly PlannedStep[] {
  const subject = `saga "${saga.name}" in saga "${outer.name}"`
  requireFunction(`input of ${subject}`, input)
  requireInteger(`number of steps of ${subject}`, saga.steps.length, 1, stepsMax)
  if (saga.timeoutMs !== undefined)
    throwInvalid(`${subject} has a timeoutMs; expected it on the outer saga`)
  const qualify = (inner: string): string => `${name}:${inner}`
  const scope: Scope = { name, subject: `input of ${subject}`, input, schema: saga.input }
  const added: PlannedStep[] = []
  for (const step of saga.steps) {
    const { parallelWith, scopes = [] } = step
    const compensate = step.remote && hasPivot(outer.steps) ? undefined : step.compensate
    const inner = `step "${step.name}" of ${subject}`
    requireText(`whole name of ${inner}`, qualify(step.name), 100)
    added.push({
      ...step,
      ...(parallelWith && { parallelWith: parallelWith.map(qualify) }),
      name: qualify(step.name),
      compensate,
      kind: classifyStep(
        inner,
        [...outer.steps, ...added],
        step.kind === 'pivot',
        compensate !== undefined,
      ),
      scopes: [scope, ...scopes],
    })
  }
  return added
}

function planStep(
  { name: sagaName, steps, context, codec }: Draft,
  name: string,
  options: StepOptions,
  isEach: boolean,
): PlannedStep {
  const subject = `step "${name}" of saga "${sagaName}"`
  const { pivot = false, timeoutMs = 30_000, retry, attemptsMax } = options ?? {}
  const { refusalIsFinal = false } = options ?? {}
  const isRemote = options?.remote !== undefined
  const names = stepOptionNames(isEach, isRemote)
  if (!isRemote && !pivot && !hasPivot(steps)) requireCompensationName(subject, options, names)
  checkOptionNames(context, subject, options, names)
  requireOptions(`retry of ${subject}`, retry)
  checkOptionNames(context, `retry of ${subject}`, retry, retryNames)
  requireBoolean(`refusalIsFinal of ${subject}`, refusalIsFinal)
  const target = planTarget(subject, options ?? {}, isEach, pivot || hasPivot(steps))
  if (typeof pivot !== 'boolean') {
    throwInvalid(`pivot of ${subject} is ${shownValue(pivot)}; expected true or false`)
  }
  requireInteger(`timeoutMs of ${subject}`, timeoutMs, 1, dayMs)
  const kind = classifyStep(subject, steps, pivot, target.compensate !== undefined)
  return {
    name,
    kind,
    timeoutMs,
    retry: resolveRetry(
      subject,
      { ...retry, ...(attemptsMax !== undefined && { attemptsMax }) },
      kind,
    ),
    refusalIsFinal,
    resultValues: createSerializer(`the result of ${subject}`, codec),
    inputValues: createSerializer(`the input of ${subject}`, codec, isRemote),
    ...target,
  }
}

const hasPivot = (steps: readonly PlannedStep[]): boolean =>
  steps.some(({ kind }) => kind === 'pivot')

function classifyStep(
  subject: string,
  before: readonly PlannedStep[],
  pivot: boolean,
  undoable: boolean,
): StepKind {
  const pivotStep = before.find(({ kind }) => kind === 'pivot')
  if (pivotStep !== undefined && pivot) {
    throwInvalid(
      `${subject} is a second pivot; expected only one, and "${pivotStep.name}" is the first`,
    )
  }
  if (pivotStep === undefined && !pivot) return 'compensatable'
  if (undoable) {
    const why = pivot ? 'is the pivot' : `comes after the pivot "${pivotStep?.name}"`
    throwInvalid(`${subject} ${why}, so it is never undone: leave \`compensate\` out`)
  }
  return pivot ? 'pivot' : 'retriable'
}

function resolveRetry(subject: string, retry: StepRetry, kind: StepKind): Required<StepRetry> {
  const { attemptsMax = 5, baseMs = 100, capMs = 30_000 } = retry
  // From the pivot on, `attemptsMax` is also the default of `parkAfter`. Before it, `parkAfter` limits only the compensation.
  const { parkAfter = (kind === 'compensatable' ? undefined : retry.attemptsMax) ?? 30 } = retry
  requireInteger(`attemptsMax of ${subject}`, attemptsMax, 1, 1_000)
  requireInteger(`parkAfter of ${subject}`, parkAfter, 1, 100_000)
  requireInteger(`baseMs of ${subject}`, baseMs, 1, 3_600_000)
  requireInteger(`capMs of ${subject}`, capMs, baseMs, dayMs)
  return { attemptsMax, parkAfter, baseMs, capMs }
}

function throwInvalid(message: string): never {
  throw new InvalidArgumentError(message)
}
