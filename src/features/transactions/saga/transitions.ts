/**
 * The saga's state machine, as pure functions. `nextMove` picks the next action, and the others return the state after an
 * event. They follow three rules:
 * - Only a refusal proves that an attempt had no effect, and only for that attempt.
 * - A step with an unknown outcome counts as done when the saga rolls back.
 * - The direction changes at most once, and only before the pivot.
 */
import type { PlannedStep, SagaPlan } from './definition.ts'
import {
  type RollbackCause,
  type SagaState,
  type StepError,
  type StepState,
  type StoredOutcome,
  withFailure,
  withStep,
} from './state.ts'

/** A step is given up after it has lost its executor more often than this. */
const crashesMax = 10

export type Move =
  | { readonly kind: 'run' | 'undo'; readonly index: number }
  | { readonly kind: 'end'; readonly outcome: StoredOutcome }
  | { readonly kind: 'park' }

export type StepResult =
  | { readonly kind: 'done'; readonly result: unknown }
  /** `isInDoubt`: the refusal is not the step's own, or has the outcome `unknown`. `isFinal`: as the option `refusalIsFinal` of a pivot. */
  | {
      readonly kind: 'refused'
      readonly reason: string
      readonly isInDoubt?: boolean
      readonly isFinal?: boolean
    }
  | {
      readonly kind: 'failed'
      readonly error: StepError
      /** Another attempt would end the same way. */
      readonly isFinal?: boolean
      /** Of a remote step: see `remote-branch/failures.ts`. */
      readonly rejectedWith?: number | undefined
      readonly isThrottled?: boolean
      readonly busyMs?: number
    }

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

function isOpen({ status }: StepState): boolean {
  return status === 'waiting' || status === 'running' || status === 'failed'
}

/** Past this point the saga can only go forward: the pivot took effect, or may have. */
export function isPastPivot(plan: Pick<SagaPlan, 'shape'>, state: SagaState): boolean {
  const pivot = plan.shape.indexOf('p')
  return (
    pivot !== -1 &&
    state.steps
      .slice(pivot)
      .some(
        ({ status, doubt, ongoing }) =>
          doubt || ongoing || ['running', 'done', 'skipped'].includes(status),
      )
  )
}

/** Only the retry of a step before the pivot competes with new sagas for a slot. */
export const isRecovery = (state: SagaState): boolean =>
  state.direction === 'back' ||
  isPastPivot({ shape: state.shape ?? '' }, state) ||
  !state.steps.some(({ failures }) => failures)

/** The result must be stored before the call is made. */
export function recordIntent(
  before: SagaState,
  { kind, index }: Move & { index: number },
  nowMs: number,
): SagaState {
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

/** A compensation also has the status `undoing` between its attempts. Records of 0.4 show their end only in `failed`. */
export function isInFlight({ status, undoAttempts, undoEnded, failed }: StepState): boolean {
  if (status !== 'undoing') return status === 'running'
  return (
    undoAttempts !== undoEnded &&
    !failed?.some(({ phase, attempt }) => phase && attempt === undoAttempts)
  )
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

function withoutError({ error: _, failures: __, ...step }: StepState): StepState {
  return step
}

export function recordRunResult(
  plan: SagaPlan,
  before: SagaState,
  index: number,
  stepResult: StepResult,
  nowMs: number,
): SagaState {
  const planned = plan.steps[index]
  if (planned === undefined) return before
  const { kind, retry, name } = planned
  const timestamp = { endedAtMs: nowMs }
  if (stepResult.kind === 'done') {
    const { result } = stepResult
    return withStep(before, index, (step) => {
      // Most steps have no failure to clear, and omitting properties is slow.
      const hadFailures = step.error !== undefined || step.failures !== undefined
      return {
        ...(hadFailures ? withoutError(step) : step),
        status: 'done',
        endedAtMs: nowMs,
        result,
      }
    })
  }
  if (stepResult.kind === 'refused') {
    const outcome = stepResult.isInDoubt ? 'unknown' : 'not-applied'
    const error: StepError = { code: 'refused', message: stepResult.reason, outcome }
    const doubt = stepResult.isInDoubt ? ({ doubt: true } as const) : {}
    const state = withStep(before, index, (step) => ({
      ...step,
      ...timestamp,
      ...doubt,
      status: 'failed',
      error,
    }))
    if (kind === 'retriable') return park(state, name, `refused: ${stepResult.reason}`, nowMs)
    const isFinal = planned.refusalIsFinal || stepResult.isFinal
    if (kind === 'pivot' && state.steps[index]?.doubt && !isFinal) {
      const why = stepResult.isInDoubt
        ? 'the refusal is that of a call in the step, which may have had other effects; if it has none, return the refusal or set refusalIsFinal'
        : 'an earlier attempt may have taken effect'
      const reason = `refused: ${stepResult.reason}; but ${why}`
      return park(state, name, reason, nowMs)
    }
    return startRollback(state, { kind: 'refused', step: name, reason: stepResult.reason })
  }
  const { error, busyMs = 0 } = stepResult
  const { startedAtMs = nowMs } = before.steps[index] ?? {}
  const isWaiting =
    busyMs > 0 && nowMs + busyMs < startedAtMs + (plan.timeoutMs ?? planned.timeoutMs)
  const state = withStep(before, index, (step) => ({
    ...step,
    ...timestamp,
    status: 'waiting',
    failures: (step.failures ?? 0) + (isWaiting ? 0 : 1),
    ...trackRejections(step, stepResult),
    ...(error.isBeforeCall && !step.ongoing ? {} : { doubt: true }),
    error,
    failed: withFailure(step.failed, { attempt: step.attempts, atMs: nowMs, error }),
  }))
  const { failures = 0, doubt = false } = state.steps[index] ?? {}
  const limit = mustGoForward(planned, doubt) ? retry.parkAfter : retry.attemptsMax
  const isExhausted = stepResult.isFinal === true || failures >= limit
  return isExhausted ? abandonStep(state, planned, index, error, nowMs, !stepResult.isFinal) : state
}

/** Extends `rejected` to this attempt, unless it or an earlier one may have taken effect. */
function trackRejections(
  { rejected, doubt, attempts }: StepState,
  { rejectedWith, isThrottled, error }: StepResult & { kind: 'failed' },
): Pick<StepState, 'rejected'> {
  const isUnbroken = rejected?.attempt === attempts - 1
  const isHarmless = rejectedWith !== undefined || isThrottled || (error.isBeforeCall && isUnbroken)
  if (!isHarmless || (doubt && !isUnbroken)) return {}
  const status = rejectedWith ?? (isUnbroken ? rejected?.status : undefined)
  return { rejected: { status, attempt: attempts } }
}

/** Whether a rollback is impossible, whatever the result of this step. */
export function mustGoForward({ kind }: PlannedStep, doubt: boolean): boolean {
  return kind === 'retriable' || (kind === 'pivot' && doubt)
}

function abandonStep(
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

export function recordUndoResult(
  plan: SagaPlan,
  before: SagaState,
  index: number,
  stepResult: StepResult,
  nowMs: number,
): SagaState {
  const planned = plan.steps[index]
  if (planned === undefined) return before
  const timestamp = { undoEndedAtMs: nowMs }
  if (stepResult.kind === 'done') {
    return withStep(before, index, ({ error: _, ...step }) => ({
      ...step,
      ...timestamp,
      status: 'undone',
    }))
  }
  const error: StepError =
    stepResult.kind === 'failed'
      ? stepResult.error
      : { code: 'refused', message: stepResult.reason, outcome: 'invalid' }
  const state = withStep(before, index, ({ crashes: _, ...step }) => ({
    ...step,
    ...timestamp,
    failures: (step.failures ?? 0) + 1,
    error,
    failed: withFailure(step.failed, {
      attempt: step.undoAttempts ?? 1,
      atMs: nowMs,
      phase: 'compensate',
      error,
    }),
  }))
  const failures = state.steps[index]?.failures ?? 0
  const isFinal = stepResult.kind === 'refused' || stepResult.isFinal === true
  const isExhausted = isFinal || failures >= planned.retry.parkAfter
  return isExhausted ? park(state, planned.name, error.message, nowMs, !isFinal) : state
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

function park(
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
