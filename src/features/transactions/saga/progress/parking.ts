/**
 * The ways in which a parked saga continues: an operator's request, or its own periodic attempt.
 */
import type { SagaPlan } from '../definition.ts'
import type { SagaState, StepState } from '../state.ts'
import {
  isInFlight,
  isParkedAtPivot,
  type Move,
  startRollback,
  withoutFailures,
} from '../transitions.ts'

/** The call to repeat every `parkedRetryMs`, if the saga is parked for a failure that can pass. */
export function parkedMove(
  plan: SagaPlan,
  { parked, steps, direction }: SagaState,
): Move | undefined {
  if (parked === undefined) return undefined
  // An item is named `step/<index>`.
  const [stepName] = parked.step.split('/')
  const index = steps.findIndex(({ name }) => name === stepName)
  const step = steps[index]
  const planned = plan.steps[index]
  if (step === undefined || planned === undefined) return undefined
  const isTransient =
    parked.isTransient ?? wasTransient(step, parked.reason, planned.retry.parkAfter)
  if (!isTransient) return undefined
  return { kind: direction === 'back' ? 'undo' : 'run', index }
}

/** For records of 0.4, which also counted each long backoff of a compensation as a lost executor. */
function wasTransient(step: StepState, reason: string, parkAfter: number): boolean {
  const { status, error, failures = 0 } = step
  if (error === undefined || error.code === 'refused' || isInFlight(step)) return false
  return (
    failures >= parkAfter || (status === 'undoing' && reason.startsWith('the executor was lost'))
  )
}

/** @param change applied to the step or item at which it is parked. */
export function unpark(state: SagaState, change = (step: StepState): StepState => step): SagaState {
  if (state.parked === undefined) return state
  const { parked, ...rest } = state
  function visit(step: StepState): StepState {
    if (step.name === parked.step) return change(step)
    return step.items === undefined ? step : { ...step, items: step.items.map(visit) }
  }
  return { ...rest, steps: state.steps.map(visit) }
}

/** Unparks the saga, and resets the failures of its parked step. */
export function applyRetry(state: SagaState): SagaState {
  return unpark(state, (step) => ({
    ...withoutFailures(step),
    status: step.status === 'failed' ? 'waiting' : step.status,
  }))
}

/** Marks the step as skipped, if the saga is parked at it. */
export function applySkip(state: SagaState, name: string): SagaState {
  if (state.parked?.step !== name) return state
  return unpark(state, (step) => ({ ...step, status: 'skipped' }))
}

/** Rolls back from the pivot, after an operator has confirmed that it did not and will not take effect. */
export function applyRollBack(state: SagaState, reason: string): SagaState {
  if (!isParkedAtPivot(state)) return state
  const failed = unpark(state, (step) => ({ ...step, status: 'failed' }))
  return startRollback(failed, { kind: 'cancelled', reason })
}
