/**
 * Compares a stored saga with the definition of its version. If the steps were changed without a new version, the saga must
 * not go forward, but it may still be able to roll back.
 */

import type { Decision } from '../../../core/primitives/decision/types.ts'
import type { Versions } from '../host/versions.ts'
import { kindOfLetter, type PlannedStep, type SagaPlan, shapeLetter } from './definition.ts'
import { markUnknownOutcomes, resumeAfterTakeover } from './progress/interruptions.ts'
import type { ParkedInfo, SagaState, StepState } from './state.ts'
import { isPastPivot, mayHaveEffect } from './transitions.ts'

type Progress = Pick<Decision<unknown, unknown>, 'requests'> & { readonly outcome?: unknown }
type Change = Pick<ParkedInfo, 'step' | 'reason'>

export interface PlanMatch {
  readonly plan: SagaPlan
  /** The definition differs from the one that the instance began with, so the plan must not run it. */
  readonly change?: Change
}

/** @returns `undefined` if this process lacks the version that the saga began with. */
export function matchPlan(
  plans: Versions<SagaPlan>,
  state: SagaState | null,
  { requests, outcome }: Progress,
): PlanMatch | undefined {
  if (state?.format !== 1 && state?.format !== 2) return undefined
  const plan = plans.get(state.saga, state.version)
  if (plan === undefined) return undefined
  // A saga with an outcome calls no more steps.
  const change = outcome === undefined ? findChange(plan, state) : undefined
  if (change === undefined) return { plan }
  const shouldRollBack = state.direction === 'back' || requests.some(({ id }) => id === 'cancel')
  const rollback = shouldRollBack ? rollbackPlan(plan, state) : undefined
  return rollback === undefined ? { plan, change } : { plan: rollback }
}

/**
 * Whether a cancellation would roll the saga back.
 * @param plan the plan of its version, if this process has it.
 */
export function isCancellable(plan: SagaPlan | undefined, state: SagaState): boolean {
  if (plan !== undefined && findChange(plan, state) !== undefined) {
    return rollbackPlan(plan, state) !== undefined
  }
  const shape = state.shape ?? plan?.shape ?? ''
  return state.direction === 'back' || !isPastPivot({ shape }, markUnknownOutcomes(state))
}

/** Participants know a remote step or an item by another id than a plain step. */
function isSameStep({ name, remote, each }: PlannedStep, stored: StepState): boolean {
  return (
    name === stored.name &&
    (remote === undefined) === (stored.address === undefined) &&
    (each === undefined) === (stored.batchSize === undefined)
  )
}

/** A compensation that was added is no change: it can only help. */
function findChange(plan: SagaPlan, { steps, shape = plan.shape }: SagaState): Change | undefined {
  const describeChange = (step: string | undefined, what: string): Change => ({
    step: step ?? '',
    reason: `the definition of version ${plan.version} has changed: ${what}. Deploy the original steps under this version and the new ones under a higher one, or cancel or force the saga`,
  })
  for (let index = 0; index < Math.max(steps.length, plan.steps.length); index += 1) {
    const before = steps[index]?.name
    const after = plan.steps[index]?.name
    if (before === after) continue
    const quote = (name: string | undefined): string =>
      name === undefined ? 'absent' : `"${name}"`
    return describeChange(
      before ?? after,
      `step ${index + 1} was ${quote(before)} and is ${quote(after)}`,
    )
  }
  const other = steps.find((step, index) => !isSameStep(plan.steps[index] as PlannedStep, step))
  if (other !== undefined)
    return describeChange(other.name, `step "${other.name}" has gained or lost remote or each`)
  if (shape === plan.shape) return undefined
  const oldPivot = shape.indexOf('p')
  const newPivot = plan.shape.indexOf('p')
  if (oldPivot !== newPivot)
    return describeChange(steps[oldPivot === -1 ? newPivot : oldPivot]?.name, 'the pivot has moved')
  const uncompensated = steps.find((_, index) => shape[index] === 'c' && plan.shape[index] !== 'c')
  return (
    uncompensated &&
    describeChange(uncompensated.name, `step "${uncompensated.name}" has lost its compensation`)
  )
}

/**
 * Builds a rollback-only plan from the stored steps and the current compensations with the same names.
 * @returns `undefined` if the saga is past its pivot, or a needed compensation is gone.
 */
function rollbackPlan(plan: SagaPlan, stored: SagaState): SagaPlan | undefined {
  const [first] = plan.steps
  if (first === undefined) return undefined
  const named = stored.steps.map((before) => plan.steps.find((step) => isSameStep(step, before)))
  const shape = stored.shape ?? named.map((step) => (step ? shapeLetter(step) : 'c')).join('')
  const steps = stored.steps.map(({ name }, index): PlannedStep => {
    const removedStep = { ...first, name, compensate: undefined, resultValues: plan.inputValues }
    return { ...(named[index] ?? removedStep), kind: kindOfLetter(shape[index]) }
  })
  const rollback = { ...plan, steps, shape }
  const state = resumeAfterTakeover(rollback, stored, 0)
  if (state.direction === 'forward' && isPastPivot(rollback, state)) return undefined
  const lacksCompensation = state.steps.some(
    (step, index) => shape[index] === 'c' && mayHaveEffect(step) && !steps[index]?.compensate,
  )
  return lacksCompensation ? undefined : rollback
}
