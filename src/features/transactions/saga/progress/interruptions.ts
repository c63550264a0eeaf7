/**
 * Transitions for attempts that ended without a result, because their executor crashed, lost the saga or was stopped.
 */
import type { StepError } from '../../steps/step-record.ts'
import type { SagaPlan } from '../definition.ts'
import { type SagaState, type StepState, withStep } from '../state.ts'
import { abandonStep, isInFlight, isOpen, nextBatch, park } from '../transitions.ts'

/** A step is given up after it has lost its executor more often than this. */
const crashesMax = 10

/** Corrects records of 0.2, which assumed that a step had no effect if it threw a `not-applied` or `invalid` error. */
export function markUnknownOutcomes(state: SagaState): SagaState {
  const steps = state.steps.map((step): StepState => {
    const { error } = step
    const hasFailed = error !== undefined && error.code !== 'refused' && !error.isBeforeCall
    return hasFailed && isOpen(step) ? { ...step, doubt: true } : step
  })
  return { ...state, steps }
}

/** A step that was running under the previous executor may have taken effect. */
export function resumeAfterTakeover(
  plan: SagaPlan,
  { blocked: _, ...before }: SagaState,
  nowMs: number,
): SagaState {
  let state = markUnknownOutcomes({ ...before, shape: plan.shape })
  for (const [index, step] of before.steps.entries()) {
    if (!isInFlight(step)) continue
    state = recordInterruption(plan, withStep(state, index, interruptBatch), index, nowMs)
  }
  return state
}

function interruptBatch(step: StepState): StepState {
  if (step.items === undefined) return step
  const batch = new Set(nextBatch(step))
  const interrupt = (item: StepState): StepState =>
    step.status === 'running'
      ? { ...item, doubt: true, attempts: item.attempts + 1 }
      : { ...item, undoAttempts: (item.undoAttempts ?? 0) + 1 }
  return { ...step, items: step.items.map((item, at) => (batch.has(at) ? interrupt(item) : item)) }
}

/** Ends an attempt that a graceful shutdown made fail. It counts neither as a failure nor as a crash. */
export function recordHandover(state: SagaState, index: number): SagaState {
  return withStep(state, index, (step) =>
    step.status === 'running'
      ? { ...step, status: 'waiting', doubt: true }
      : { ...step, undoEnded: step.undoAttempts ?? 0 },
  )
}

export function recordInterruption(
  plan: SagaPlan,
  before: SagaState,
  index: number,
  nowMs: number,
): SagaState {
  const planned = plan.steps[index]
  if (planned === undefined) return before
  const state = withStep(before, index, (step) =>
    step.status === 'running'
      ? { ...step, status: 'waiting', doubt: true, crashes: (step.crashes ?? 0) + 1 }
      : { ...step, crashes: (step.crashes ?? 0) + 1 },
  )
  const { crashes = 0, status } = state.steps[index] ?? {}
  if (crashes <= crashesMax) return state
  const message = `the executor was lost ${crashes} times during this step`
  if (status === 'undoing') return park(state, planned.name, message, nowMs)
  const error: StepError = { code: 'executor-lost', message, outcome: 'unknown' }
  return abandonStep(state, planned, index, error, nowMs)
}
