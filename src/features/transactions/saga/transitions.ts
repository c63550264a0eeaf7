/**
 * The saga's state machine, as pure functions. `nextMove` picks the next action. The others answer questions about a state, or
 * return the state after an event. The events of attempts, takeovers and parking are in `progress/`. All follow three rules:
 * - Only a refusal proves that an attempt had no effect, and only for that attempt.
 * - A step with an unknown outcome counts as done when the saga rolls back.
 * - The direction changes at most once, and only before the pivot.
 *
 * The pivot is the step after which there is no rollback, and is the `p` in `shape`. A step has `doubt` if one of its
 * attempts may have taken effect without saying so. A step of `each` has a `batchSize`, and one state for each item.
 */

import type { StepError } from '../steps/step-record.ts'
import type { PlannedStep, SagaPlan } from './definition.ts'
import {
  type RollbackCause,
  type SagaState,
  type StepState,
  type StoredOutcome,
  withStep,
} from './state.ts'

/** A call of the step with this index, or of its compensation. */
export interface Call {
  readonly kind: 'run' | 'undo'
  readonly index: number
}

export type Move =
  Call | { readonly kind: 'end'; readonly outcome: StoredOutcome } | { readonly kind: 'park' }

export function initialState(
  plan: SagaPlan,
  fields: Pick<
    SagaState,
    'gid' | 'tags' | 'input' | 'inputLength' | 'checked' | 'traceparent' | 'tracestate'
  >,
  nowMs: number,
): SagaState {
  const steps = plan.steps.map(initialStep)
  const { name: saga, version, shape } = plan
  const direction = 'forward'
  const format = fields.gid === undefined ? 1 : 2
  return { format, saga, version, shape, ...fields, startedAtMs: nowMs, direction, steps }
}

function initialStep({ name, address, each }: PlannedStep): StepState {
  return {
    name,
    status: 'waiting',
    attempts: 0,
    ...(address !== undefined && { address }),
    ...(each && { batchSize: 0 }),
  }
}

export function nextMove(plan: SagaPlan, state: SagaState): Move {
  if (state.parked) return { kind: 'park' }
  if (state.direction === 'forward') {
    const index = state.steps.findIndex(isPending)
    return index === -1 ? { kind: 'end', outcome: { status: 'completed' } } : { kind: 'run', index }
  }
  const index = state.steps.findLastIndex((step, i) => mustUndo(plan.steps[i], step))
  if (index !== -1) return { kind: 'undo', index }
  const cause = state.cause ?? { kind: 'cancelled', reason: 'unknown' }
  return { kind: 'end', outcome: { status: 'compensated', cause } }
}

export function isPending({ status }: StepState): boolean {
  return status !== 'done' && status !== 'skipped'
}

/** Returns the parallel steps that may run now: every earlier step is done or is in a sibling branch. */
export function readyBranches(plan: SagaPlan, { steps, direction, parked }: SagaState): number[] {
  if (direction === 'back' || parked !== undefined) return []
  return steps.flatMap((step, index) => {
    const parallelWith = plan.steps[index]?.parallelWith
    if (parallelWith === undefined || !isPending(step)) return []
    const open = steps.slice(0, index).filter(isPending)
    return open.every(({ name }) => parallelWith.includes(name)) ? [index] : []
  })
}

function mustUndo(planned: PlannedStep | undefined, step: StepState): boolean {
  return planned?.compensate !== undefined && mayHaveEffect(step)
}

/** Whether a rollback must count the step as done. For a step of `each`, whether that holds for any of its items. */
export function mayHaveEffect(step: StepState): boolean {
  const { status, doubt } = step
  if (step.batchSize !== undefined)
    return status !== 'skipped' && (step.items ?? []).some(mayHaveEffect)
  return status === 'done' || status === 'undoing' || (doubt === true && isOpen(step))
}

/** The indexes of the items that the stored intent of an `each` step covers, in the order of their calls. */
export function nextBatch({ status, items = [], batchSize }: StepState): number[] {
  const isDue = status === 'undoing' ? mayHaveEffect : isPending
  const due = items.flatMap((item, index) => (isDue(item) ? [index] : []))
  return (status === 'undoing' ? due.reverse() : due).slice(0, batchSize)
}

/** Whether the step has neither succeeded nor been skipped, and its compensation has not begun. */
export function isOpen({ status }: StepState): boolean {
  return status === 'waiting' || status === 'running' || status === 'failed'
}

/** Past this point the saga can only go forward: the pivot took effect, or may have. */
export function isPastPivot(plan: Pick<SagaPlan, 'shape'>, state: SagaState): boolean {
  const pivot = plan.shape.indexOf('p')
  return pivot !== -1 && state.steps.slice(pivot).some(hasBegun)
}

function hasBegun({ status, doubt, ongoing }: StepState): boolean {
  if (doubt || ongoing) return true
  return status === 'running' || status === 'done' || status === 'skipped'
}

/** Only the retry of a step before the pivot competes with new sagas for a slot. */
export const isRecovery = (state: SagaState): boolean =>
  state.direction === 'back' ||
  isPastPivot({ shape: state.shape ?? '' }, state) ||
  !state.steps.some(({ failures }) => failures)

/** The result must be stored before the call is made. */
export function recordIntent(before: SagaState, { kind, index }: Call, nowMs: number): SagaState {
  // In a record of 0.4, only the step shows that its failure can pass, and it no longer does during this attempt.
  const { parked } = before
  const state = parked ? { ...before, parked: { isTransient: true, ...parked } } : before
  if (kind === 'run') {
    return withStep(state, index, (step) => ({
      ...step,
      status: 'running',
      attempts: step.attempts + 1,
      startedAtMs: step.startedAtMs ?? nowMs,
    }))
  }
  return withStep(state, index, (step) => ({
    ...(step.status === 'undoing' ? step : withoutFailures(step)),
    status: 'undoing',
    undoAttempts: (step.undoAttempts ?? 0) + 1,
    undoStartedAtMs: step.undoStartedAtMs ?? nowMs,
  }))
}

export function withoutFailures({ failures: _, crashes: __, ...step }: StepState): StepState {
  return step
}

/** A compensation also has the status `undoing` between its attempts. Records of 0.4 show their end only in `failed`. */
export function isInFlight({ status, undoAttempts, undoEnded, failed }: StepState): boolean {
  if (status !== 'undoing') return status === 'running'
  if (undoAttempts === undoEnded) return false
  // Only the failures of compensations have a `phase`.
  const hasFailed = failed?.some(({ phase, attempt }) => phase && attempt === undoAttempts)
  return !hasFailed
}

/** Whether a rollback is impossible, whatever the result of this step. */
export function mustGoForward({ kind }: PlannedStep, doubt: boolean): boolean {
  return kind === 'retriable' || (kind === 'pivot' && doubt)
}

/** Ends the attempts of a step: the saga rolls back if it can, and is parked otherwise. */
export function abandonStep(
  state: SagaState,
  planned: PlannedStep,
  index: number,
  error: StepError,
  nowMs: number,
  isTransient = false,
): SagaState {
  const { name } = planned
  const doubt = state.steps[index]?.doubt === true
  if (mustGoForward(planned, doubt)) return park(state, name, error.message, nowMs, isTransient)
  const failed = withStep(state, index, (step) => ({ ...step, status: 'failed' }))
  return startRollback(failed, { kind: 'failed', step: name, error })
}

/** Starts a rollback if one is still possible. */
export function applyCancel(plan: SagaPlan, state: SagaState, cause: RollbackCause): SagaState {
  if (state.direction === 'back' || isPastPivot(plan, state)) return state
  return startRollback(state, cause)
}

export function startRollback(state: SagaState, cause: RollbackCause): SagaState {
  // Of several branches that fail, the first is the cause.
  return { ...state, direction: 'back', cause: state.cause ?? cause }
}

/** @param isTransient the failure can pass without an operator. */
export function park(
  state: SagaState,
  step: string,
  reason: string,
  nowMs: number,
  isTransient = false,
): SagaState {
  const { direction } = state
  return { ...state, parked: { step, direction, reason, sinceMs: nowMs, isTransient } }
}

export function isParkedAtPivot({ parked, shape, steps }: SagaState): boolean {
  return parked?.direction === 'forward' && steps[shape?.indexOf('p') ?? -1]?.name === parked.step
}
