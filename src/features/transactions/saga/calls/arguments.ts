/**
 * The input and the results that a step gets, and the values that are derived from them and stored.
 */

import { InvalidArgumentError } from '../../../../core/errors/errors.ts'
import { throwIfRefusal } from '../../../../core/errors/inner-outcome.ts'
import { shownType } from '../../../../core/options/arguments.ts'
import { catchRejection } from '../../../../core/runtime/lifecycle/guarded-call.ts'
import { recordBytes } from '../../../../core/values/json/embedded.ts'
import { parseWith } from '../../../../core/values/schema.ts'
import { type CheckedInput, checkedOutput, checkInput } from '../../steps/checked-input.ts'
import type { PlannedStep, SagaPlan } from '../definition.ts'
import { collectResults, type SagaState, type StepState, withStep } from '../state.ts'

export interface ArgumentSource {
  readonly plan: SagaPlan
  /** The inputs of nested sagas that were validated in this execution. They are stored with the next write. */
  readonly nested: Map<string, CheckedInput>
}

/** Inputs up to this length cannot fill the record, so they skip the size check. */
const earlyInputLengthMax = 1_024
/** The limit for a nested saga's validated input, which is rewritten with every step. */
const nestedLengthMax = 4_096

export interface StepArguments {
  readonly input: unknown
  readonly results: unknown
}

/** New copies for each call. A promise only where a schema or a nested saga needs one. */
export function buildArguments(
  execution: ArgumentSource,
  state: SagaState,
  step: PlannedStep,
  stored: unknown,
): StepArguments | Promise<StepArguments> {
  const { plan } = execution
  const decoded = plan.inputValues.decode(stored)
  const input = state.checked === undefined ? decoded : checkedOutput(state.checked, decoded)
  const stepResults = readResults(plan, state)
  return hasPlainArguments(plan, state, step)
    ? { input, results: stepResults }
    : buildNestedArguments(execution, state, step, input, stepResults)
}

/**
 * Passes the input down through the nested sagas around a step, from the outside in. What a schema has made of an input is
 * kept under the path of its saga, so that every step and attempt sees the same value.
 */
async function buildNestedArguments(
  { plan, nested }: ArgumentSource,
  state: SagaState,
  { scopes = [] }: PlannedStep,
  outerInput: unknown,
  outerResults: Record<string, unknown>,
): Promise<StepArguments> {
  const schema = state.checked === undefined ? plan.input : undefined
  let input = await parseWith(schema, outerInput, `input of saga "${plan.name}"`)
  let stepResults = outerResults
  let path = ''
  for (const scope of scopes) {
    path += `${scope.name}:`
    input = await scope.input(input, { results: stepResults })
    stepResults = resultsWithin(stepResults, scope)
    if (scope.schema === undefined) continue
    const cached = state.nested?.[path] ?? nested.get(path)
    if (cached !== undefined) {
      input = checkedOutput(cached, input)
      continue
    }
    const { output, checked } = await checkInput(
      scope.schema,
      input,
      scope.subject,
      nestedLengthMax,
    )
    if (checked !== undefined && !nested.has(path)) nested.set(path, checked)
    // A parallel branch of the same nested saga may have been faster.
    const first = nested.get(path)
    input = first === undefined || first === checked ? output : checkedOutput(first, output)
  }
  return { input, results: stepResults }
}

const readResults = (plan: SagaPlan, state: SagaState): Record<string, unknown> =>
  collectResults(state, (result, _, index) => plan.steps[index]?.resultValues.decode(result))

const resultsWithin = (outer: Record<string, unknown>, { name }: { readonly name: string }) =>
  (Object.hasOwn(outer, name) ? outer[name] : {}) as Record<string, unknown>

export function resultsFor(
  plan: SagaPlan,
  state: SagaState,
  { scopes = [] }: PlannedStep,
): unknown {
  return scopes.reduce(resultsWithin, readResults(plan, state))
}

/** Whether `buildArguments` calls none of the user's code. */
function hasPlainArguments(plan: SagaPlan, state: SagaState, step: PlannedStep): boolean {
  return step.scopes === undefined && (plan.input === undefined || state.checked !== undefined)
}

/** Whether the step has yet to store its items, or an input that might differ if it were computed again. */
export function mustDerive(plan: SagaPlan, state: SagaState, index: number): boolean {
  const step = plan.steps[index] as PlannedStep
  const progress = state.steps[index] as StepState
  if (step.each !== undefined) return progress.items === undefined
  if (step.remote === undefined || 'input' in progress) return false
  return step.derive !== undefined || !hasPlainArguments(plan, state, step)
}

export function derive(step: PlannedStep, { input, results }: StepArguments): unknown {
  return step.derive === undefined ? input : step.derive(input, { results })
}

export function encodeDerived({ each, inputValues }: PlannedStep, value: unknown): unknown {
  const encode = (input: unknown): unknown => inputValues?.encode(throwIfRefusal(input)) ?? null
  throwIfRefusal(value)
  if (each === undefined) return encode(value)
  if (Array.isArray(value)) return Array.from(value, encode)
  throw new InvalidArgumentError(`items returned ${shownType(value)}; expected an array`)
}

/** Adds a remote step's input to the write of its intent, if it is small and known at once. Otherwise it costs a write. */
export function withEarlyInput(
  source: ArgumentSource,
  state: SagaState,
  index: number,
  stored: unknown,
): SagaState {
  const { plan } = source
  const step = plan.steps[index] as PlannedStep
  if (step.each || !mustDerive(plan, state, index) || !hasPlainArguments(plan, state, step))
    return state
  try {
    const value = derive(step, buildArguments(source, state, step, stored) as StepArguments)
    const isPromise = catchRejection(value, () => {})
    if (isPromise) return state
    const input = encodeDerived(step, value)
    if (recordBytes(input) > earlyInputLengthMax) return state
    return withStep(state, index, (progress) => ({ ...progress, input }))
  } catch {
    return state // the attempt derives it again, and reports the failure
  }
}
